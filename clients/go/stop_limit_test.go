package klamm

import (
	"context"
	"testing"
	"time"
)

func TestOnlyALongerStartTimeoutChangesTheLimitForTheStop(t *testing.T) {
	for start, want := range map[time.Duration]time.Duration{startTimeout: 35 * time.Second, time.Hour: time.Hour} {
		ctx, cancel := context.WithTimeout(context.Background(), start)
		if got := stopLimit(ctx); got > want || got < want*9/10 {
			t.Errorf("a start timeout of %v gives the limit %v, not %v", start, got, want)
		}
		cancel()
	}
}
