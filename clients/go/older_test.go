package klamm_test

// These tests run the package with stand-ins for klamm 0.2.

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	klamm "klamm.dev/klamm/clients/go"
)

func TestAnOlderErrorLosesItsPrefix(t *testing.T) {
	useScript(t, `read line; echo '{"error": "the cluster did not start: no disk"}'`)
	_, err := klamm.Launch(context.Background(), klamm.Options{OwnProcess: true})
	equal(t, err.Error(), "klamm did not start: no disk")
}

func TestACrashIsNotedWithoutTheNewArguments(t *testing.T) {
	ctx, causes := context.Background(), make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := string(must(io.ReadAll(r.Body)))
		if regexp.MustCompile(`"(output|has_ended|is_recorded)":`).MatchString(body) {
			http.Error(w, `{"error": "note has no such argument"}`, http.StatusBadRequest)
			return
		} else if strings.Contains(body, `"is_cause":true`) {
			causes <- body
		}
		fmt.Fprint(w, `{"bootstrap_servers": "127.0.0.1:1"}`)
	}))
	defer server.Close()
	c := must(klamm.Connect(ctx, server.URL))
	defer c.Close()
	err := must(c.RunCommand(shell("echo boom; exit 3"))).Wait(ctx)
	contains(t, err, "older than this package, and cannot hide secrets: upgrade it")
	equal(t, len(causes), 1)
	contains(t, <-causes, "exit status 3")
}
