// Package pgtest runs private PostgreSQL servers and connection poolers for tests. They listen on loopback and ask for
// a password. A test that lacks the programs is skipped, or fails if the environment variable CI is set.
package pgtest

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
)

const superuser = "postgres"

// defaultSettings make a server small. Without fsync it still survives a crash of its processes.
var defaultSettings = []string{
	"listen_addresses=127.0.0.1", "unix_socket_directories=", "fsync=off", "jit=off", "shared_buffers=32MB",
	"max_connections=200",
}

// A Server is a running PostgreSQL server. Several tests can create and use databases at the same time.
type Server struct {
	dir       string
	port      *port
	password  string
	settings  []string
	process   *process
	databases atomic.Int32
}

// Start starts a server that ends with the test. A setting such as "fsync=on" overrides the default.
func Start(tb testing.TB, settings ...string) *Server {
	tb.Helper()
	needPostgres(tb)
	s, err := createServer(settings)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(s.Remove)
	return s
}

// Launch is [Start] for a program that is not a test. The caller calls [Server.Remove].
func Launch(settings ...string) (*Server, error) {
	if findProgramDir() == "" {
		return nil, errors.New("PostgreSQL is not installed")
	}
	return createServer(settings)
}

// Shared is a server for all tests of a package, which starts when the first of them needs it. Declare it as a
// variable, and close it in TestMain:
//
//	var postgres pgtest.Shared
//
//	func TestMain(m *testing.M) {
//		defer postgres.Close()
//		m.Run()
//	}
type Shared struct {
	once   sync.Once
	server *Server
	err    error
}

// Server returns the shared server. A test that restarts or restores a server needs its own, from [Start].
func (s *Shared) Server(tb testing.TB) *Server {
	tb.Helper()
	needPostgres(tb)
	s.once.Do(func() { s.server, s.err = createServer(nil) })
	if s.err != nil {
		tb.Fatal(s.err)
	}
	return s.server
}

// Close stops the server and removes its files, if a test has started it.
func (s *Shared) Close() {
	if s.server != nil {
		s.server.Remove()
	}
}

func createServer(settings []string) (*Server, error) {
	s := &Server{password: rand.Text(), settings: settings}
	for _, step := range []func() error{s.reserveDirAndPort, s.createData, s.startProcess} {
		if err := step(); err != nil {
			s.Remove()
			return nil, err
		}
	}
	return s, nil
}

func (s *Server) reserveDirAndPort() (err error) {
	if s.dir, err = makeDir(); err != nil {
		return err
	}
	s.port, err = claimPort()
	return err
}

func (s *Server) dataDir() string { return filepath.Join(s.dir, "data") }

func (s *Server) createData() error {
	passwordFile := filepath.Join(s.dir, "password")
	if err := writeFile(passwordFile, s.password); err != nil {
		return err
	}
	_, err := runProgram("initdb", "--pgdata", s.dataDir(), "--username", superuser, "--pwfile", passwordFile,
		"--auth", "scram-sha-256", "--encoding", "UTF8", "--locale", "C", "--no-sync")
	return err
}

func (s *Server) startProcess() (err error) {
	arguments := []string{"-D", s.dataDir(), "-p", strconv.Itoa(s.port.number)}
	for _, settings := range [][]string{defaultSettings, s.settings} {
		for _, setting := range settings {
			arguments = append(arguments, "-c", setting)
		}
	}
	// SIGQUIT is PostgreSQL's immediate shutdown, which also ends its children and frees its shared memory.
	s.process, err = startProcess(newCommand(findProgram("postgres"), arguments...), s.LogFile(), syscall.SIGQUIT)
	if err != nil {
		return err
	}
	return s.process.awaitAnswer(s.FormatURL("postgres"))
}

// LogFile returns the path of the server's log.
func (s *Server) LogFile() string { return filepath.Join(s.dir, "log") }

// Remove stops the server and removes its files.
func (s *Server) Remove() {
	s.Stop()
	s.port.release()
	os.RemoveAll(s.dir)
}

// FormatURL returns the URL with which the superuser connects to a database.
func (s *Server) FormatURL(database string) string {
	address := url.URL{
		Scheme: "postgres", User: url.UserPassword(superuser, s.password), Host: s.port.address(),
		Path: "/" + database, RawQuery: "sslmode=disable",
	}
	return address.String()
}

// CreateDatabase creates an empty database, and returns a URL with which the superuser connects to it.
func (s *Server) CreateDatabase(tb testing.TB) string {
	tb.Helper()
	name := fmt.Sprintf("test%d", s.databases.Add(1))
	Query(tb, s.FormatURL("postgres"), "CREATE DATABASE "+name)
	return s.FormatURL(name)
}

// Stop ends the server without a checkpoint, as a crash would. [Server.Restart] starts it again.
func (s *Server) Stop() {
	if s.process != nil {
		s.process.stop()
		s.process = nil
	}
}

// Restart stops the server if it is running, starts it on the same port, and waits until it has recovered.
func (s *Server) Restart(tb testing.TB) {
	tb.Helper()
	s.Stop()
	if err := s.startProcess(); err != nil {
		tb.Fatal(err)
	}
}

// ReadLog returns what the server has logged.
func (s *Server) ReadLog(tb testing.TB) string {
	tb.Helper()
	log, err := os.ReadFile(s.LogFile())
	if err != nil {
		tb.Fatal(err)
	}
	return string(log)
}

// WriteDataFile writes a file into the server's data directory, such as its certificate.
func (s *Server) WriteDataFile(tb testing.TB, name string, data []byte) {
	tb.Helper()
	if err := writeFile(filepath.Join(s.dataDir(), name), string(data)); err != nil {
		tb.Fatal(err)
	}
}

// A Backup is a copy of a server's files.
type Backup struct{ dir string }

// TakeBackup copies all databases while the server runs.
func (s *Server) TakeBackup(tb testing.TB) Backup {
	tb.Helper()
	backup := Backup{filepath.Join(s.dir, "backup-"+rand.Text())}
	_, err := runProgram("pg_basebackup", "--dbname", s.FormatURL("postgres"), "--pgdata", backup.dir,
		"--checkpoint", "fast", "--no-sync", "--no-manifest")
	if err != nil {
		tb.Fatal(err)
	}
	return backup
}

// RestoreBackup puts the server back to a backup, which it uses up. Serial numbers and transaction IDs then repeat.
func (s *Server) RestoreBackup(tb testing.TB, backup Backup) {
	tb.Helper()
	s.Stop()
	if err := os.RemoveAll(s.dataDir()); err != nil {
		tb.Fatal(err)
	}
	if err := os.Rename(backup.dir, s.dataDir()); err != nil {
		tb.Fatal(err)
	}
	s.Restart(tb)
}

// Query runs SQL with psql. It returns one line for each row, with "|" between the columns.
func Query(tb testing.TB, databaseURL, sql string) string {
	tb.Helper()
	rows, err := runSQL(databaseURL, sql)
	if err != nil {
		tb.Fatal(err)
	}
	return rows
}

func runSQL(databaseURL, sql string) (string, error) {
	return runProgram("psql", "--no-psqlrc", "--no-password", "--quiet", "--no-align", "--tuples-only",
		"--dbname", databaseURL, "--command", sql)
}

// Dump returns the output of pg_dump for a database.
func Dump(tb testing.TB, databaseURL string, arguments ...string) string {
	tb.Helper()
	dump, err := runProgram("pg_dump", append(arguments, "--dbname="+databaseURL)...)
	if err != nil {
		tb.Fatal(err)
	}
	return dump
}
