//go:build go1.25

// The module's Go version selects the old timer channels, which synctest refuses.
//go:debug asynctimerchan=0

package klamm_test

import (
	"testing"
	"testing/synctest"

	klamm "klamm.dev/klamm/clients/go"
)

func TestClustersInsideAndAfterASynctestBubble(t *testing.T) {
	useCluster := func(t *testing.T) {
		c := klamm.Start(t)
		must(c.Produce(t.Context(), "orders", "tea"))
		equal(t, len(must(c.Records(t.Context(), "orders"))), 1)
	}
	synctest.Test(t, useCluster)
	useCluster(t)
}
