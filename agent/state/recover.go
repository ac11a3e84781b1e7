package state

// Recovering returns the state with which a new server continues the cluster of the snapshot file v, in a
// Raft snapshot at logIndex. It is [View.Recovered], and keeps v's index until the first leader's [Restore].
func (v *View) Recovering(logIndex uint64) *View {
	v = v.Portable()
	tx := v.begin(newRowEncoder(), max(v.Index, logIndex), v.At)
	tx.restore().basis.Set("", &basis{Offset: tx.index - logIndex})
	tx.recordProtocol(ProtocolVersion) // the server is the only one
	tx.Facts().Set(factRecovered, &Fact{Name: factRecovered, Value: []byte{1}})
	return tx.commit()
}
