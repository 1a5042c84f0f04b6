package client_test

import (
	"context"
	"fmt"
	"log"
	"strconv"
	"time"

	"github.com/sealmq/sealmq/client"
)

func ExampleClient_Work() {
	ctx, cancel := context.WithCancel(context.Background()) // in a service: signal.NotifyContext
	defer cancel()
	alice, bob, stop := client.ConnectTwo()
	defer stop()
	if _, err := bob.CreateMailbox(ctx, "bob.payments"); err != nil {
		log.Fatal(err)
	}
	for _, amount := range []string{"a lot", "5000", "12"} {
		if _, err := alice.Send(ctx, "bob.payments", []byte(amount)); err != nil {
			log.Fatal(err)
		}
	}
	err := bob.Work(ctx, "bob.payments", func(ctx context.Context, m *client.Message) error {
		switch amount, err := strconv.Atoi(string(m.Body)); {
		case err != nil:
			return client.NeverAgain(err)
		case amount > 1000:
			return client.NotNow(time.Hour)
		}
		cancel()
		return ctx.Err() // nil: a handler that has begun may finish
	}, client.Observe(client.Hooks{End: func(h client.Handled) {
		fmt.Printf("%s: %s\n", h.Message.Body, h.Verdict)
	}}))
	fmt.Println(err)
	// Output:
	// a lot: never_again
	// 5000: not_now
	// 12: done
	// <nil>
}
