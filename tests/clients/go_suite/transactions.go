package suite

import (
	"context"
	"fmt"
	"time"
)

// Transactions is what a Client has whose library can write in transactions.
type Transactions interface {
	// Transactor takes the place of earlier producers with this id, at the latest when it sends.
	Transactor(id string, timeout time.Duration) (Transactor, error)
	// ReadCommitted reads partition 0 from an offset, without records of open or aborted transactions.
	ReadCommitted(ctx context.Context, topic string, start int64, count int) ([]Record, error)
	// Copy moves the group's next records to another topic. One transaction has the copies and the group's offset.
	Copy(ctx context.Context, group, source, target string, count int, commit bool) error
}

// Transactor is a producer with a transactional id.
type Transactor interface {
	Producer
	Begin() error
	End(ctx context.Context, commit bool) error
}

// TransactionTimeout is longer than a check.
const TransactionTimeout = 2 * checkDeadline

// The checks that only a library with transactions reports.
var inDepth = []check{
	{"transaction-fencing", checkFencing},
	{"transaction-timeout", checkTimeout},
	{"transaction-offsets", checkCopies},
}

func checkTransactions(t *T) {
	if _, has := t.Client.(Transactions); !has {
		t.Must(Skip("the producer of "+t.Name()+" has no transactions"), "transactions")
	}
	topic := t.NewTopic(1, nil)
	producer := t.transactor(t.NewName("x"), TransactionTimeout)
	t.begin(producer, topic, "committed 1", "committed 2")
	t.Must(producer.End(t, true), "commit")
	t.begin(producer, topic, "aborted", "aborted", "aborted")
	t.Must(producer.End(t, false), "abort")
	t.begin(producer, topic, "committed 3")
	t.Must(producer.End(t, true), "commit after an abort")
	t.readsCommitted(topic, 0, withValues("committed 1", "committed 2", "committed 3"))
	// The second of the aborted records, and their marker.
	for _, start := range []int64{4, 6} {
		t.readsCommitted(topic, start, withValues("committed 3"))
	}
}

func checkFencing(t *T) {
	topic, id := t.NewTopic(1, nil), t.NewName("x")
	older := t.transactor(id, TransactionTimeout)
	t.begin(older, topic, "lost")
	newer := t.transactor(id, TransactionTimeout)
	t.begin(newer, topic, "kept")
	t.Refuses(older.End(t, true), producerFenced, "commit as the older producer")
	t.Must(newer.End(t, true), "commit")
	t.readsCommitted(topic, 0, withValues("kept"))
}

func checkTimeout(t *T) {
	timeout := 2 * time.Second
	if Orders.Nodes > 1 {
		// The first write may have to wait for a node.
		timeout = 10 * time.Second
	}
	topic := t.NewTopic(1, nil)
	late := t.transactor(t.NewName("x"), timeout)
	t.begin(late, topic, "late")
	_, err := t.trySend(topic, withValues("behind it"), ProducerOptions{})
	t.Must(err, "produce")
	// The reader gets nothing until the broker has aborted the transaction.
	t.readsCommitted(topic, 0, withValues("behind it"))
	if err := late.End(t, true); !isRefused(err, invalidTxnState) {
		t.Refuses(err, producerFenced, "commit after the timeout")
	}
}

func checkCopies(t *T) {
	const copied = 10
	source, target, group := t.NewTopic(1, nil), t.NewTopic(1, nil), t.NewName("g")
	records := numbered(0, 2*copied)
	for end := copied; end <= len(records); end += copied {
		t.Send(source, records[end-copied:end], ProducerOptions{})
		for _, commit := range []bool{false, true} {
			t.Must(t.Client.(Transactions).Copy(t, group, source, target, copied, commit), "copy")
		}
		t.Until(fmt.Sprint("the offset ", end), waitTime, func() (bool, error) {
			offset, err := t.Committed(t, group, source, 0)
			return offset == int64(end), err
		})
	}
	t.readsCommitted(target, 0, records)
}

func (t *T) transactor(id string, timeout time.Duration) Transactor {
	producer, err := t.Client.(Transactions).Transactor(id, timeout)
	t.Must(err, "a transactional producer")
	t.Cleanup(func() { _ = producer.Close() })
	return producer
}

// begin opens a transaction with these values in partition 0.
func (t *T) begin(producer Transactor, topic string, values ...string) {
	t.Must(producer.Begin(), "begin a transaction")
	_, err := producer.Send(t, topic, withValues(values...))
	t.Must(err, "produce in a transaction")
}

func (t *T) readsCommitted(topic string, start int64, expected []Outgoing) {
	what := fmt.Sprint("committed records from offset ", start)
	records, err := t.Client.(Transactions).ReadCommitted(t, topic, start, len(expected))
	t.Must(err, what)
	sameValues(t, records, expected, what)
}

func withValues(values ...string) []Outgoing {
	records := make([]Outgoing, len(values))
	for at, value := range values {
		records[at].Value = []byte(value)
	}
	return records
}

// Copies are records with the same values, for partition 0.
func Copies(records []Record) []Outgoing {
	copies := make([]Outgoing, len(records))
	for at, record := range records {
		copies[at].Value = record.Value
	}
	return copies
}
