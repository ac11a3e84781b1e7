package recovery

import "time"

const (
	// searchTime is how long a server that is prepared for a recovery must find no reason to wait
	// before it recovers. A recovery therefore cannot begin during a shorter outage, and shorter
	// outages are not recorded.
	searchTime = 3 * time.Second
	// tick is the polling interval of [Monitor] and [Turn].
	tick = 500 * time.Millisecond
	// leaderRecordInterval is how often a server records on disk that it has a leader.
	// leaderRecordSlack is how long it may still have had a leader after the last record. The slack
	// must be shorter than searchTime.
	leaderRecordInterval = 2 * time.Second
	leaderRecordSlack    = leaderRecordInterval + tick
	// statusTimeout limits a request for another server's status.
	statusTimeout = time.Second
	// confirmTries is how often a server asks the other servers whether they also had no leader
	// during one of its past outages. If too few voters have responded by then, it discards the
	// outage.
	confirmTries = 20
	// maxOutages is the number of outages that a server keeps.
	maxOutages = 16
	// maxMoves is the number of former addresses that a server keeps. A limit is needed because a
	// Kubernetes pod gets a new address at each restart.
	maxMoves = 16
	// maxOutdatedTime is how long after its start a server that has had a leader can still be
	// stopped because another process has a newer version of its data. It allows for a network that
	// comes up late. A server that has worked for longer may be the one that its operator wants to
	// keep.
	maxOutdatedTime = 5 * time.Minute
	// aloneGrace applies to a server that has met a recovered cluster, but reaches too few voters
	// to confirm that its own cluster had no leader. It looks for a leader for this long before it
	// stops.
	aloneGrace = 5 * time.Second
	// recheckInterval is the pause before a server again queries a recovered server, or a process
	// with its own node ID, whose last response did not make it stop.
	recheckInterval = 2 * time.Second
	// noticeTime is how long a replaced server waits before it stops, so that its notice to the
	// other servers can leave the host.
	noticeTime = 100 * time.Millisecond
	// repeatInterval is how often a waiting server logs the reason for its wait again. It is below
	// two minutes, because "muster doctor" quotes only the messages of the last two minutes.
	repeatInterval = time.Minute
)
