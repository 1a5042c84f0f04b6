# The site of "make docs". It loads nothing from other hosts, and a broken link fails the build.
site_name: SealMQ
docs_dir: ../../docs
site_dir: ../../bin/site
exclude_docs: /deploy/
use_directory_urls: false
strict: true
validation:
  anchors: warn
  omitted_files: ignore
hooks: [hooks.py]
plugins: [search, offline]
theme:
  name: material
  font: false
  features: [content.code.copy, navigation.footer, navigation.tabs, search.highlight]
# The theme would otherwise fetch these from a CDN. The shim runs the search if the site is opened from a file.
extra:
  polyfills: [assets/iframe-worker.js]
extra_javascript: [assets/mermaid.js]
markdown_extensions:
  - sane_lists
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format
