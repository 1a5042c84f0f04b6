"""Lets MkDocs build the manual from pages that are written to be read in the repository."""

import posixpath
import re
import subprocess
from pathlib import Path
from typing import Any

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError
from mkdocs.plugins import event_priority
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
SCRIPTS = {
    "assets/mermaid.js": ROOT / "tools/docs/node_modules/@mermaid-js/tiny/dist/mermaid.tiny.js",
    "assets/iframe-worker.js": ROOT / "tools/docs/node_modules/iframe-worker/shim/index.js",
}
# The site has the files from outside docs/ under this prefix.
OUTSIDE = "repository/"
LINK = re.compile(r"\[([^\]]*)\]\(([^)\s:#]+)(#[^)\s]*)?\)")

# The weight of a page in the search, by its section of the index. Whoever types an everyday word wants the page for a
# task, although a specification has that word in many more headings.
SECTION_BOOSTS = {"Getting started": 2.0, "Guides": 4.0, "Operating": 4.0, "Concepts": 2.0, "Reference": 1.0}
LAST_RESORT = 0.001
PAGE_BOOSTS = {
    "reference/errors.md": 4.0,
    OUTSIDE + "CHANGELOG.md": LAST_RESORT,
    OUTSIDE + "client/typescript/README.md": 1.0,  # It has a heading for the subject of nearly every guide.
}
# A page comes first for these words, which its title lacks.
KEYWORDS = {
    "concepts/security.md": ["encryption"],
    "guides/ordering.md": ["FIFO"],
    "guides/outbox.md": ["outbox", "inbox"],
    "guides/retries.md": ["retry", "DLQ"],
    "guides/sending.md": ["delay"],
    "operating/access-control.md": ["permissions"],
    "operating/disaster-recovery.md": ["restore"],
    "operating/install.md": ["Docker"],
    "operating/monitoring.md": ["metrics"],
    "operating/service-keys.md": ["rekey"],
}
ERROR_CODES = "## Error codes"
ERROR_CODE_ROW = re.compile(r"(?m)^\| (`\w+`) \| (.*) \| (.*) \| (.*) \|$")


def resolve_link(page: str, target: str) -> Path:
    """Returns the file in the repository that a page of the site links to."""
    source = page.removeprefix(OUTSIDE) if page.startswith(OUTSIDE) else "docs/" + page
    path = ((ROOT / source).parent / target).resolve()
    return path / "README.md" if (path / "README.md").is_file() else path


def site_path(path: Path) -> str:
    name = path.relative_to(ROOT).as_posix()
    return name.removeprefix("docs/") if name.startswith("docs/") else OUTSIDE + name


def on_config(config: MkDocsConfig) -> None:
    """Takes the navigation from the headings and tables of the manual's index."""
    nav: list[dict[str, Any]] = [{"Contents": "README.md"}]
    section = entries = nav
    for line in (ROOT / "docs/README.md").read_text(encoding="utf-8").splitlines():
        if line.startswith("## "):
            section = entries = []
            nav.append({line[3:]: section})
        elif line.startswith("### "):
            entries = []
            section.append({line[4:]: entries})
        elif line.startswith("| [") and (link := LINK.search(line)) and link[2].endswith(".md"):
            entries.append({link[1]: site_path(resolve_link("README.md", link[2]))})
    config.nav = nav


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Adds the scripts, and every file outside docs/ that links lead to."""
    for name, script in SCRIPTS.items():
        files.append(File.generated(config, name, abs_src_path=str(script)))
    # Without a module of their own, the copies of Go files would become packages of SealMQ.
    files.append(File.generated(config, OUTSIDE + "go.mod", content="module site\n"))
    unread = list(files.documentation_pages())
    while unread:
        page = unread.pop()
        for link in LINK.finditer(page.content_string):
            path = resolve_link(page.src_uri, link[2])
            if path.is_file() and site_path(path) not in files.src_uris:
                file = File.generated(config, site_path(path), abs_src_path=str(path))
                files.append(file)
                if file.is_documentation_page():
                    unread.append(file)


def choose_boost(page: Page) -> float:
    """Returns the weight of a page in the search. Pages that the index does not list come last."""
    section = page.ancestors[-1].title if page.ancestors else ""
    return PAGE_BOOSTS.get(page.file.src_uri, SECTION_BOOSTS.get(section, LAST_RESORT))


def give_codes_headings(markdown: str) -> str:
    """Turns the table of error codes into a section for each code, so that the search finds it first."""
    before, codes = markdown.split(ERROR_CODES)
    codes = ERROR_CODE_ROW.sub(r"### \1\n\n\2\n\nRetry helps: \3. Exit code: \4.\n", codes)
    table_head = re.compile(r"(?m)^\| Code \|.*\n\|[-|]+$")
    return before + ERROR_CODES + table_head.sub("", codes)


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Weighs the page for the search, and points links at the site's copies. A link to a directory becomes text."""
    page.meta["search"] = {"boost": choose_boost(page)}
    page.meta["tags"] = KEYWORDS.get(page.file.src_uri)
    if page.file.src_uri == "reference/errors.md":
        markdown = give_codes_headings(markdown)

    def rewrite_link(link: re.Match[str]) -> str:
        path = resolve_link(page.file.src_uri, link[2])
        if not path.is_file():
            return link[1] if path.is_dir() else link[0]
        target = posixpath.relpath(site_path(path), posixpath.dirname(page.file.src_uri) or ".")
        return f"[{link[1]}]({target}{link[3] or ''})"

    # A table starts only after an empty line, and generated tables follow a comment.
    markdown = re.sub(r"(?m)^<!--.*-->$", "", markdown)
    return indent_lists(LINK.sub(rewrite_link, markdown))


def check_search(config: MkDocsConfig) -> None:
    """Fails the build unless everyday words lead to the expected pages."""
    check = subprocess.run(["node", ROOT / "tools/docs/check_search.js", config.site_dir], check=False)
    if check.returncode != 0:
        raise PluginError("the search does not find the expected pages first")


# The check must run after the offline plugin, which writes the search's index at the priority -100.
on_post_build = event_priority(-200)(check_search)


def indent_lists(markdown: str) -> str:
    """Indents the contents of list items by four spaces, as Python-Markdown requires."""
    lines = [""]
    padding = ""
    in_code = False
    for line in markdown.splitlines():
        in_code ^= line.startswith("```")
        if not in_code and (marker := re.match(r"(-|\d+\.) ", line)):
            padding = " " * (4 - marker.end())
            lines += ["", line]
        elif line.startswith(" ") or not line:
            lines.append(padding + line)
        else:
            padding = ""
            lines.append(line)
    return "\n".join(lines)
