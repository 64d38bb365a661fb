package klamm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"
)

// Attach connects a test to the cluster whose control URL is in the variable KLAMM_CONTROL, and calls [Cluster.Watch].
// When the test ends, its fault rules and applications end too, and the cluster keeps running.
//
//	cluster := klamm.Attach(t)
func Attach(t testing.TB) *Cluster {
	t.Helper()
	c, err := Connect(context.Background(), "")
	if err != nil {
		t.Fatal(err)
	}
	c.closeAfter(t)
	c.Watch(t)
	return c
}

// Connect attaches to a running cluster without a test, as in TestMain. [Cluster.Close] then only detaches.
//
// controlURL comes from [Cluster.ControlURL] or "klamm start --control". If it is empty, KLAMM_CONTROL has the URL.
// Connect returns an error if no control port responds there, if the port needs TLS or a login,
// or if its klamm has another version than this package.
func Connect(ctx context.Context, controlURL string) (*Cluster, error) {
	if controlURL = cmp.Or(controlURL, os.Getenv("KLAMM_CONTROL")); controlURL == "" {
		return nil, errors.New("klamm: no cluster to attach to: set KLAMM_CONTROL to the URL of its control port")
	}
	if !strings.Contains(controlURL, "://") {
		controlURL = "http://" + controlURL
	}
	controlURL = strings.TrimSuffix(strings.TrimRight(controlURL, "/"), "/control")
	ctx, cancel := withDefaultTimeout(ctx, responseTime)
	defer cancel()
	// The errors name only the host, because the URL can have a secret.
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, controlURL+"/cluster", nil)
	if err != nil || request.URL.Scheme != "http" {
		return nil, errors.New("klamm: the control URL must be such as http://127.0.0.1:9080")
	}
	c, err := newCluster()
	if err != nil {
		return nil, err
	}
	if err := c.describe(request, &c.ready); err != nil {
		return nil, fmt.Errorf("klamm: cannot attach to %s: %w", request.URL.Host, err)
	}
	c.isAttached = true
	c.ready.Control, c.end = controlURL, func() error { return nil }
	c.scope = c.beginScope(0, "run", false)
	return c, nil
}

// ControlURL returns the URL with which another process can attach to the cluster. It contains a secret.
func (c *Cluster) ControlURL() string { return c.ready.Control }

// currentAddresses asks the cluster for its addresses, which a failure can change. If it cannot tell, the known ones apply.
func (c *Cluster) currentAddresses() ready {
	ctx, cancel := context.WithTimeout(context.Background(), responseTime)
	defer cancel()
	var current ready
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.ready.Control+"/cluster", nil)
	if err != nil || c.describe(request, &current) != nil {
		current = c.addresses()
		current.Registry = c.ready.Registry
	}
	return current
}

func (c *Cluster) describe(request *http.Request, result *ready) error {
	response, err := c.client.Do(request)
	if failure := (*url.Error)(nil); errors.As(err, &failure) {
		return fmt.Errorf("no control port responds: %w", failure.Err)
	} else if err != nil {
		return err
	}
	defer response.Body.Close()
	err = json.NewDecoder(response.Body).Decode(result)
	if result.Error != "" && response.StatusCode != http.StatusNotFound {
		return &ControlError{Status: response.StatusCode, Message: result.Error}
	} else if err != nil || result.BootstrapServers == "" {
		return errors.New("it is not a control port")
	}
	return checkVersion("its klamm", result.Version)
}
