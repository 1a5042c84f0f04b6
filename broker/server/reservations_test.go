package server

import (
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
)

func TestReservationsAreTakenOnceAndWithinALease(t *testing.T) {
	var all reservations
	mine, others := routeKey{route: [8]byte{1}}, routeKey{route: [8]byte{2}}
	for i := range int64(5) {
		all.admit(machine.ReservationMillis * (1 + i/2)) // The third turn forgets the first two.
		all.add(reservation{mine, machine.MessageKey{byte(i)}, 100})
	}
	all.add(reservation{to: others})
	for _, want := range []struct {
		messages uint32
		bytes    uint64
		first    byte
		count    int
	}{{9, 1, 2, 1}, {1, 999, 3, 1}, {9, 999, 4, 1}, {9, 999, 0, 0}} {
		got := all.take(mine, want.messages, want.bytes)
		if len(got) != want.count || len(got) > 0 && got[0][0] != want.first {
			t.Fatalf("%+v: took %v", want, got)
		}
	}
	if all.has(mine) || !all.has(others) {
		t.Error("the wrong route has reservations left")
	}
}

func TestReservationsOfATurnAreLimited(t *testing.T) {
	var all reservations
	admitted := 0
	for range reservationsPerTurn + 1 {
		if all.admit(1_000_000) {
			admitted++
		}
	}
	if admitted != reservationsPerTurn || !all.admit(1_000_000+machine.ReservationMillis) {
		t.Errorf("admitted %d, or none in the next turn", admitted)
	}
}
