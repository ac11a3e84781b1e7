package etcd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// checkComparisons returns an error if a comparison in the JSON of a transaction has an unknown
// result or target. The gateway's decoder must ignore unknown fields, and then also replaces an
// unknown name with the default. The transaction would run the wrong branch.
func checkComparisons(text []byte) error {
	var txn txnComparisons
	// The gateway's decoder has accepted the text. An error can therefore only concern a field that
	// the gateway ignores, such as "Compare" in capitals, and Unmarshal skips that field too.
	_ = json.Unmarshal(text, &txn)
	return txn.check()
}

// txnComparisons holds the comparisons of a transaction, and those of its nested transactions.
// Result and Target are names or numbers.
type txnComparisons struct {
	Compare          []struct{ Result, Target any }
	Success, Failure []struct {
		Txn          *txnComparisons `json:"request_txn"`
		CamelCaseTxn *txnComparisons `json:"requestTxn"`
	}
}

func (t *txnComparisons) check() error {
	for _, c := range t.Compare {
		if isUnknownName(c.Result, pb.Compare_CompareResult_value, "EQUAL") {
			return fmt.Errorf("the result of a comparison is %.64q, but must be EQUAL, NOT_EQUAL, GREATER or LESS", c.Result)
		}
		if isUnknownName(c.Target, pb.Compare_CompareTarget_value, "VERSION") {
			return fmt.Errorf("the target of a comparison is %.64q, but must be VERSION, CREATE, MOD, VALUE or LEASE", c.Target)
		}
	}
	for _, op := range slices.Concat(t.Success, t.Failure) {
		if nested := cmp.Or(op.Txn, op.CamelCaseTxn); nested != nil {
			if err := nested.check(); err != nil {
				return err
			}
		}
	}
	return nil
}

// isUnknownName reports whether value is a name that is not in known. The default name may have any
// letter case, because the decoder's replacement is then what the client has meant.
func isUnknownName(value any, known map[string]int32, defaultName string) bool {
	name, _ := value.(string)
	_, isKnown := known[name]
	return name != "" && !isKnown && !strings.EqualFold(name, defaultName)
}
