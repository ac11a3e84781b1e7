package state

// DryRun returns the result that cmd would have if it were applied to v, and whether it
// would change any row. It leaves v unchanged and notifies no watchers. The command must
// be of a declared type.
func (v *View) DryRun(cmd any) (result Result, changes bool) {
	tx := v.begin(newRowEncoder(), v.Index+1, v.At)
	result = schema.commands.of(cmd).execute(tx, cmd)
	return result, !result.Refused() && len(tx.journal.Changes()) > 0
}
