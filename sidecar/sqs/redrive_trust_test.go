package sqs_test

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/sidecar"
)

func TestBlockReachesCopies(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		pins := client.NewPins()
		w.Close()
		w.endpoint = w.sidecar(w.Name, func(c *sidecar.Config) { c.Client.Pins = pins })
		dead := w.create("dead")
		url, producer := w.create("jobs", "RedrivePolicy", redriveTo("dead", "1")), w.sidecar("producer")
		producer.send(url, "plain")
		producer.send(url, "wrapped", "MessageAttributes", valueMap{"a": str(strings.Repeat("v", 2000))})
		w.fail("plain wrapped", url)
		w.fail("", url)
		if _, err := pins.Block("producer"); err != nil {
			t.Fatal(err)
		}
		w.fail("", dead)
		if err := pins.Remove("producer"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		w.fail("plain wrapped", dead)
	})
}
