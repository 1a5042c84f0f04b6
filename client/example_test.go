package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/sealmq/sealmq/client"
)

// Bob creates a mailbox, Alice sends a message to it, and Bob receives and acknowledges the message.
func Example() {
	ctx := context.Background()
	alice, bob, stop := client.ConnectTwo() // an application calls client.Connect
	defer stop()

	if _, err := bob.CreateMailbox(ctx, "bob.orders"); err != nil {
		log.Fatal(err)
	}
	sent, err := alice.Send(ctx, "bob.orders", []byte("two of each"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("stored as number", sent.Seq)

	messages, err := bob.Receive(ctx, "bob.orders", client.Max(10), client.Wait(20*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	for _, m := range messages {
		fmt.Printf("from %s: %s\n", m.Sender, m.Body)
		if err := m.Ack(ctx); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// stored as number 1
	// from alice: two of each
}

func ExampleConnect() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	c, err := client.Connect(ctx, client.FromContext("sealmq-dev/context.toml"))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	fmt.Println("connected as", c.Principal())
}

// An idempotency key makes it safe to retry a send, even after a restart. Reusing the key with a different body fails.
func ExampleKey() {
	ctx := context.Background()
	alice, bob, stop := client.ConnectTwo()
	defer stop()
	if _, err := bob.CreateMailbox(ctx, "bob.orders"); err != nil {
		log.Fatal(err)
	}
	for range 2 {
		sent, err := alice.Send(ctx, "bob.orders", []byte("two of each"), client.Key("order-17"))
		fmt.Println(sent.Seq, sent.Duplicate, err)
	}
	_, err := alice.Send(ctx, "bob.orders", []byte("three of each"), client.Key("order-17"))
	var e *client.Error
	if errors.As(err, &e) {
		fmt.Println(e.Code, e.Outcome, e.Retryable)
	}
	// Output:
	// 1 false <nil>
	// 1 true <nil>
	// id_conflict definite false
}

// A Sender gives high throughput. It sends messages asynchronously and in batches, and they are stored in order.
func ExampleClient_Sender() {
	ctx := context.Background()
	alice, bob, stop := client.ConnectTwo()
	defer stop()
	if _, err := bob.CreateMailbox(ctx, "bob.log"); err != nil {
		log.Fatal(err)
	}
	s := alice.Sender("bob.log")
	for i := range 1000 {
		s.Send(ctx, fmt.Appendf(nil, "line %d", i))
	}
	last := s.Send(ctx, []byte("the end"))
	if err := s.Flush(ctx); err != nil {
		log.Fatal(err)
	}
	sent, err := last.Wait(ctx)
	fmt.Println(sent.Seq, err)
	// Output: 1001 <nil>
}

// Then runs a callback when a send completes. Here the callback limits the number of messages in flight.
func ExampleThen() {
	ctx := context.Background()
	alice, bob, stop := client.ConnectTwo()
	defer stop()
	if _, err := bob.CreateMailbox(ctx, "bob.log"); err != nil {
		log.Fatal(err)
	}
	places := make(chan error, 8) // at most this many messages are in flight
	for range cap(places) {
		places <- nil
	}
	s := alice.Sender("bob.log")
	for i := range 100 {
		if err := <-places; err != nil {
			log.Fatal(err)
		}
		s.Send(ctx, fmt.Appendf(nil, "line %d", i), client.Then(func(_ client.Sent, err error) { places <- err }))
	}
	for range cap(places) {
		if err := <-places; err != nil {
			log.Fatal(err)
		}
	}
	info, err := bob.ShowMailbox(ctx, "bob.log")
	fmt.Println(info.Ready, err)
	// Output: 100 <nil>
}

// Subscribe acknowledges a message if the handler returns nil, and retries the message if the handler returns an error.
func ExampleClient_Subscribe() {
	ctx, cancel := context.WithCancel(context.Background())
	alice, bob, stop := client.ConnectTwo()
	defer stop()
	if _, err := bob.CreateMailbox(ctx, "bob.orders"); err != nil {
		log.Fatal(err)
	}
	for _, order := range []string{"tea", "coffee"} {
		if _, err := alice.Send(ctx, "bob.orders", []byte(order)); err != nil {
			log.Fatal(err)
		}
	}
	err := bob.Subscribe(ctx, "bob.orders", func(ctx context.Context, m *client.Message) error {
		if string(m.Body) == "coffee" {
			if m.Attempt == 1 {
				return client.NackWith(errors.New("the machine is cold"), client.Delay(50*time.Millisecond))
			}
			defer cancel() // stop the example after the last order
		}
		fmt.Println("served", string(m.Body))
		return nil
	})
	fmt.Println(err)
	// Output:
	// served tea
	// served coffee
	// <nil>
}

// Test for a specific code with errors.Is. The outcome tells whether a failed send may have stored the message.
func ExampleError() {
	alice, _, stop := client.ConnectTwo()
	defer stop()
	_, err := alice.Send(context.Background(), "team.box", []byte("x"), client.Key("order-17"))
	var e *client.Error
	switch {
	case err == nil:
	case errors.Is(err, client.CodeNotFound):
		fmt.Println("there is no such mailbox")
	case errors.As(err, &e) && e.Outcome == client.Definite:
		fmt.Println("it was not stored:", e.Code)
	default:
		fmt.Println("it may be stored: retry with the same idempotency key")
	}
	// Output: there is no such mailbox
}

// A client refuses an identity whose key has changed. Verify the new key with its owner, and then accept it.
func ExamplePins() {
	pins, err := client.OpenPins("sealmq-dev/id/you/pins.toml")
	if err != nil {
		log.Fatal(err)
	}
	all, err := pins.List()
	if err != nil {
		log.Fatal(err)
	}
	for _, pin := range all {
		if pin.Changed() {
			fmt.Println(pin.Name, "was", pin.Fingerprint())
		}
	}
	if _, err := pins.Accept("billing"); err != nil {
		log.Fatal(err)
	}
}

// After delays the delivery of a message. Use At for an absolute time.
func ExampleAfter() {
	ctx := context.Background()
	alice, _, stop := client.ConnectTwo()
	defer stop()
	sent, err := alice.Send(ctx, "bob.reminders", []byte("renew the contract"), client.After(24*time.Hour))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("due at", sent.Due)

	// The sender can cancel the message until it is due.
	if _, err := alice.CancelSent(ctx, "bob.reminders", sent.ID); err != nil {
		log.Fatal(err)
	}
}

// Headers are encrypted together with the body.
func ExampleHeader() {
	ctx := context.Background()
	alice, bob, stop := client.ConnectTwo()
	defer stop()
	if _, err := bob.CreateMailbox(ctx, "bob.orders"); err != nil {
		log.Fatal(err)
	}
	_, err := alice.Send(ctx, "bob.orders", []byte(`{"id":17}`),
		client.ContentType("application/json"), client.Header("tenant", "acme"))
	if err != nil {
		log.Fatal(err)
	}
	messages, err := bob.Receive(ctx, "bob.orders", client.Wait(20*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	for _, m := range messages {
		fmt.Println(m.ContentType, m.Headers["tenant"])
		if err := m.Ack(ctx); err != nil {
			log.Fatal(err)
		}
	}
	// Output: application/json acme
}
