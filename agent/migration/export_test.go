package migration

// ChangedBy exposes changedBy.
var ChangedBy = changedBy
