// Package clustertest contains the tests of whole clusters that CI runs under the race detector. A test that
// takes long there belongs in test/full/clustertest.
package clustertest

import (
	"testing"

	"github.com/sealmq/sealmq/test/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
