package organisation

import (
	"context"
	"errors"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
)

var errClusterDown = errors.New("the cluster is down")

// newOperator returns the operator of an empty directory, whose cluster never answers.
func newOperator(t *testing.T) *Operator {
	return &Operator{
		Dir: t.TempDir(), Say: t.Logf, Warn: func(text string) { t.Log(text) },
		WithClient: func(context.Context, func(context.Context, *client.Client) error) error { return errClusterDown },
	}
}

func TestOrganisationIsCreatedOnlyWhereItIsMeantToBe(t *testing.T) {
	o := newOperator(t)
	if _, err := o.Create(t.Context(), false); err == nil {
		t.Error("it was created in a directory without CAs that nobody has named")
	}
	if _, err := ca.CreateAuthorities(tree.CADir(o.Dir), [16]byte{1}); err != nil {
		t.Fatal(err)
	}
	if _, err := o.Create(t.Context(), true); err == nil {
		t.Error("a second one was created in the directory of a cluster")
	}
	if _, err := o.Open(); err == nil {
		t.Error("a refused creation has left an organisation")
	}
}

func TestChangesCanBeRepeatedAfterAnOutage(t *testing.T) {
	o := newOperator(t)
	found, err := o.Create(t.Context(), true)
	if err != nil {
		t.Fatal(err)
	}
	wantTitleKept := func(change string, err error) {
		t.Helper()
		if all, _ := found.Statements(); len(all) != 1 || !errors.Is(err, errClusterDown) {
			t.Fatalf("%s returned %v, and left %d statements", change, err, len(all))
		}
	}
	_, err = o.SignTitle(t.Context(), found, "shop", "shop.>", 0)
	wantTitleKept("signing", err)
	wantTitleKept("withdrawing", o.Withdraw(t.Context(), found, "shop", "shop.>"))
}
