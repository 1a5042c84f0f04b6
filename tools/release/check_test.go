package main

import "testing"

// releaseCheckPrelude puts .ci/release into a new repository, beside a .ci/run whose parts run the commands in $quick
// and $slow. Its function expect runs the check, and compares the exit code and the table.
const releaseCheckPrelude = `
	mkdir .ci
	cp "$1/.ci/release" .ci/
	cat >.ci/run <<-'END'
		#!/bin/sh
		case $1 in
		--list-release) printf 'quick\nslow\n' ;;
		quick) eval "$quick" ;;
		slow) eval "$slow" ;;
		esac
	END
	chmod +x .ci/run
	echo /bin/ >.gitignore
	commit() { git add . && git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m change; }
	git init -q
	commit
	export quick=true slow=true
	expect() {
		want="$1 $2" status=0
		shift 2
		out=$(.ci/release "$@") || status=$?
		[ "$status $(echo "$out" | sed -nE 's/^  [a-z]+ +(passed|failed|not run).*/\1/p' | paste -sd,)" = "$want" ]
	}
`

func TestReleaseCheckSucceedsOnlyIfEveryPartPassedOnTheCommit(t *testing.T) {
	needs(t, "git", "bash")
	for name, script := range map[string]string{
		"all pass":                `expect 0 passed,passed`,
		"a failure stops no part": `quick=false; expect 1 failed,passed`,
		"parts run singly":        `expect 1 'not run,passed' slow; expect 0 passed,passed quick`,
		"the last run counts":     `expect 0 passed,passed; slow=false; expect 1 passed,failed slow`,
		"another commit":          `expect 0 passed,passed; commit; expect 1 'passed,not run' quick`,
		"an interruption":         `expect 0 passed,passed; slow='kill $PPID'; expect 1 'passed,not run' slow`,
		"uncommitted changes":     `touch new; expect 2 ''`,
		"a change meanwhile":      `slow='touch new'; expect 1 'passed,not run'`,
		"a finding of the fuzzer": `quick='touch new; false'; expect 1 'failed,not run'`,
		"a mistyped part":         `expect 2 '' quick slwo; expect 1 'not run,passed' slow`,
	} {
		t.Run(name, func(t *testing.T) { shell(t, t.TempDir(), releaseCheckPrelude+script, findRepository(t)) })
	}
}
