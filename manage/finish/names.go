package finish

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
)

// encodeNames returns the items of a code for the statements that wait: the current ones, and those for the history.
func encodeNames(current, past []*org.Statement) [][]byte {
	items := ca.Encode(current...)
	for _, encoded := range ca.Encode(past...) {
		items = append(items, slices.Concat([]byte("past "), encoded))
	}
	return items
}

func (f *finisher) inspectNames(context.Context) (api.FinishStep, error) {
	found, err := ca.OpenOrganisation(f.caDir)
	if err != nil {
		return api.FinishStep{}, err
	}
	if !found.CanSign() {
		return describe(api.StepSkipped, "this machine has no organisation key, so it renews no names"), nil
	}
	current, past, err := found.Unconfirmed()
	if err != nil {
		return api.FinishStep{}, err
	}
	f.result.Names, f.result.History = api.StatementsOf(current...).Items, api.StatementsOf(past...).Items
	items := encodeNames(current, past)
	f.offerCode(namesPart, items)
	switch {
	case len(items) == 0:
		return describe(api.StepDone, "no name or title waits for confirmation"), nil
	case f.isConfirmed(namesPart, items):
		return describe(api.StepPlanned, "adopt %d name(s) and title(s)", len(items)), nil
	}
	return describeWaiting(f.adviseOnConfirming(), "%d name(s) and title(s) are not renewed until you confirm them",
		len(items)), nil
}

// adoptNames does "org adopt", and then "org adopt --yes" if the code fits all that waits.
func (f *finisher) adoptNames(ctx context.Context) error {
	found, err := ca.OpenOrganisation(f.caDir)
	if err != nil || !found.CanSign() {
		return err
	}
	operator, err := f.host.NewOrgOperator()
	if err != nil {
		return err
	}
	if _, err := operator.Adopt(ctx, found, false); err != nil {
		return fail.Signing(err)
	}
	current, past, err := found.Unconfirmed()
	if err != nil || !f.isConfirmed(namesPart, encodeNames(current, past)) {
		return err
	}
	_, err = operator.Adopt(ctx, found, true)
	return fail.Signing(err)
}
