package recovery

import "time"

const (
	// searchTime is how long a prepared server must find no reason to wait before it recovers. No recovery can therefore
	// begin in a shorter outage.
	searchTime = 3 * time.Second
	// tick is the interval between two observations.
	tick = 500 * time.Millisecond
	// leaderRecordInterval is between two notes on disk that the server has a leader, and leaderRecordSlack is how long it may have had
	// one after the last note. It must be below searchTime.
	leaderRecordInterval = 2 * time.Second
	leaderRecordSlack    = leaderRecordInterval + tick
	// statusTimeout limits a request for another server's status.
	statusTimeout = time.Second
	// confirmTries is how often a server asks the voters about an outage that has ended, before it forgets the outage.
	confirmTries = 20
	// maxOutages is the number of outages that a server keeps.
	maxOutages = 16
	// maxMoves is the number of former addresses that a server keeps. A pod gets a new one at each restart.
	maxMoves = 16
	// maxOutdatedTime is how long after its start a server that has had a leader can be stopped as outdated. It covers a
	// network that comes up late. A server that has worked for longer may be the one that its operator chose.
	maxOutdatedTime = 5 * time.Minute
	// aloneGrace is how long a server without proof looks for its leader after it has met a recovery.
	aloneGrace = 5 * time.Second
	// recheckInterval is between two requests to a recovered server or a former address whose response did not stop this server.
	recheckInterval = 2 * time.Second
	// noticeTime lets the notice to the other servers leave the host before the agent stops.
	noticeTime = 100 * time.Millisecond
	// repeatInterval is between two log messages of a waiting server. The doctor quotes those of the last two minutes.
	repeatInterval = time.Minute
)
