//! Test brokers for a client in another process. Each line on stdin names a test: its previous broker is dropped, and the address
//! of a new one is printed. `cargo xtask interop dev` measures with it.

use std::collections::BTreeMap;

use fencepost_testkit::TestBroker;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut brokers = BTreeMap::new();
    for test in std::io::stdin().lines() {
        let broker = TestBroker::builder().topic("orders", 1).start()?;
        println!("{}", broker.bootstrap());
        brokers.insert(test?, broker);
    }
    Ok(())
}
