// Package clustertest contains the tests of whole clusters that are too expensive for the race detector in
// CI. make test-full runs them.
package clustertest

import (
	"testing"

	"github.com/sealmq/sealmq/test/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
