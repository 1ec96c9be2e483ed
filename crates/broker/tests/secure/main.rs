//! A broker with logins, rights and quotas, without sockets.

mod audit;
mod quotas;
mod sasl;
