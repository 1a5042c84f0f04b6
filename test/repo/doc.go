// Package repo checks the repository as a whole: import rules, links, line width, documented limits and claims, and the
// released API. It has only tests.
package repo
