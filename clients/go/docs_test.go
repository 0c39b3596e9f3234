package thalweg_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// What the fragments of the page use without declaring it.
const around = `package main

import (
	"context"
	"errors"
	"fmt"
	"go.opentelemetry.io/otel/propagation"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"thalweg"
	"time"
)

var (
	ctx, data, err = context.Background(), []byte{}, error(nil)
	producer       = &thalweg.Producer{}
	worker         = &thalweg.Worker{}
	_              = []any{errors.Is, fmt.Println, os.Exit, signal.Notify, syscall.SIGTERM, time.Now}
)

func handle(context.Context, *thalweg.Record) error { return nil }
func save(context.Context, []*thalweg.Record) error { return nil }
func use(...any)                                      {}
`

// declaration matches the variables that a fragment declares. It need not use them all.
var declaration = regexp.MustCompile(`(?m)^(\w+(?:, \w+)*) := `)

// The programs of the documentation are installed and run as a user does it, outside of the checkout.
func TestTheProgramsOfTheDocumentationWork(t *testing.T) {
	t.Parallel()
	cluster := open(t)
	page, err := os.ReadFile("../../docs/clients/go.md")
	if err != nil {
		t.Fatal(err)
	}
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	folder := t.TempDir()
	cluster.command(t, "", "stream", "create", "orders")
	cluster.command(t, "", "group", "create", "orders", "billing")

	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}

	var install string
	var programs int
	fragments := around
	for _, block := range regexp.MustCompile("(?s)```(go|sh)\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		switch code := block[2]; {
		case block[1] == "sh":
			install = strings.ReplaceAll(code, "THALWEG/clients/go ", here+" ")
		case strings.HasPrefix(code, "package main"):
			programs++
			if lines := strings.Count(code, "\n"); lines > 20 {
				t.Errorf("program %d of the page has %d lines", programs, lines)
			}
			if programs == 1 && !strings.Contains(string(readme), code) {
				t.Error("README.md has another program than the page")
			}
			write(t, filepath.Join(folder, fmt.Sprint("program", programs), "main.go"), code)
		default:
			fragments += "\nfunc _() error {\n" + code
			for _, names := range declaration.FindAllStringSubmatch(code, -1) {
				fragments += fmt.Sprintf("use(%s)\n", strings.ReplaceAll(names[1], "_, ", ""))
			}
			fragments += "return err\n}\n"
		}
	}
	write(t, filepath.Join(folder, "fragments", "main.go"), fragments+"\nfunc main() {}\n")
	cluster.run(t, folder, "bash", "-euc", install)
	cluster.run(t, folder, "go", "build", "-o", "bin/", "./program1", "./program2", "./fragments")
	if said := cluster.run(t, folder, filepath.Join("bin", "program1")); !strings.Contains(said, "first error: <nil>") {
		t.Fatal(said)
	}

	reader := exec.CommandContext(limited(t), filepath.Join(folder, "bin", "program2"))
	reader.Env = cluster.environment()
	said, err := reader.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := reader.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(said)
	for _, fruit := range []string{"apples", "pears", "plums"} {
		if !lines.Scan() || !strings.HasSuffix(lines.Text(), "customer 7 "+fruit) {
			t.Fatal(lines.Text(), lines.Err())
		}
	}
	_ = reader.Process.Signal(syscall.SIGTERM)
	if !lines.Scan() || !strings.HasSuffix(lines.Text(), "ended: <nil>") {
		t.Fatal(lines.Text(), lines.Err())
	}
	_ = reader.Wait()
	if group, err := cluster.groups().Describe(limited(t), "orders", "billing"); err != nil || group.Shards[0].State != "free" {
		t.Fatal("the worker has not left its group: ", group, err)
	}
}

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (c *devCluster) run(t *testing.T, folder, program string, arguments ...string) string {
	t.Helper()
	// Compiling takes its time on a machine that does much else.
	command := exec.Command(program, arguments...)
	command.Dir, command.Env = folder, c.environment()
	said, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", program, arguments, err, said)
	}
	return string(said)
}
