//! The pause in which a backup reads the ends of the logs.

use super::*;

#[test]
fn a_commit_waits_until_the_pause_is_ended() {
    let mut bench = Bench::new();
    let producer = bench.open();
    assert_eq!(bench.ask(TxnRequest::Pause(1_000)), TxnResponse::Paused);
    let (written, waiter) = (bench.log.len(), bench.send(end(ID, 1, producer, COMMIT)));
    bench.pass(999);
    assert_eq!((bench.log.len(), bench.replies.len()), (written, 0));
    bench.ask(TxnRequest::Pause(0));
    assert_eq!(granted(&bench.replies[&waiter]), Ok(producer));
}

#[test]
fn a_pause_that_nobody_ends_is_short() {
    let mut bench = Bench::new();
    let producer = bench.open();
    bench.ask(TxnRequest::Pause(i32::MAX));
    let waiter = bench.send(end(ID, 1, producer, COMMIT));
    bench.pass(5_000);
    assert_eq!(granted(&bench.replies[&waiter]), Ok(producer));
}
