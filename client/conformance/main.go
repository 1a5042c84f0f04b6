// Conformance checks SealMQ clients against one suite of behaviour, in every pairing of sender and receiver. The Go
// client and the HTTP sidecar always take part, and each argument is the command of a further client's driver:
//
//	go run ./client/conformance -sealmq bin/sealmq 'node client/typescript/test/driver.js'
//
// README.md describes the drivers and the cases. With -lies, it tests the same clients against a node
// that lies, as docs/internals/lying-node.md describes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/client/conformance/internal/godriver"
	"github.com/sealmq/sealmq/client/conformance/internal/httpdriver"
)

var (
	program  = flag.String("sealmq", "bin/sealmq", "the `path` of the sealmq program")
	only     = flag.String("run", "", "run only the cases whose names match this `regexp`")
	patience = flag.Duration("patience", 2*time.Minute, "the time limit of each step")
	page     = flag.String("table", "", "fail unless this `file` contains the feature table")
	update   = flag.Bool("update", false, "with -table, write the feature table into the file")
	builtIn  = flag.String("driver", "", "act as the driver of a built-in client: go or http")

	lies    = flag.Bool("lies", false, "test against a lying node; -run then matches CLIENT/SCENE")
	seed    = flag.Uint64("seed", 1, "with -lies, the first seed")
	seeds   = flag.Uint64("seeds", 1, "with -lies, the number of seeds")
	allLies = flag.Bool("all", false, "with -lies, tell every single lie in every scene")
	verbose = flag.Bool("v", false, "with -lies, print each lie and its outcome")
)

func main() {
	flag.Parse()
	log.SetFlags(0)
	var err error
	switch *builtIn {
	case "go":
		err = godriver.Serve(os.Stdin, os.Stdout)
	case "http":
		err = httpdriver.Serve(*program, os.Stdin, os.Stdout)
	case "":
		err = check()
	default:
		err = errors.New("the flag -driver must be go or http")
	}
	if err != nil {
		log.Fatal(err)
	}
}

func check() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	s, err := loadSuite(suiteFiles)
	if err != nil {
		return err
	}
	selected, err := regexp.Compile(*only)
	if err != nil {
		return fmt.Errorf("the flag -run: %w", err)
	} else if *only != "" && *page != "" {
		return errors.New("the feature table needs all cases, so use either -run or -table")
	}
	sealmq, err := filepath.Abs(*program)
	if _, missing := os.Stat(sealmq); err != nil || missing != nil {
		return fmt.Errorf("%s does not exist: run make build, or name the program with -sealmq", *program)
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	commands := [][]string{{self, "-driver", "go"}}
	for _, arg := range flag.Args() {
		commands = append(commands, strings.Fields(arg))
	}
	r := &runner{suite: s, program: sealmq, selected: selected, patience: *patience}
	if err := r.addClients(ctx, append(commands, []string{self, "-driver", "http", "-sealmq", sealmq})); err != nil {
		return err
	}
	if *lies {
		return r.runLies(ctx, lieOptions{seed: *seed, seeds: *seeds, all: *allLies, verbose: *verbose})
	}
	if err := r.run(ctx); err != nil {
		return err
	}
	if *only != "" {
		return nil
	}
	table, err := r.table()
	if err != nil {
		return err
	} else if *page == "" {
		fmt.Print("\n", table)
		return nil
	}
	return compareTable(*page, table, *update)
}
