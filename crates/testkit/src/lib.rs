//! A broker inside the test process, with a virtual clock and fault points.
