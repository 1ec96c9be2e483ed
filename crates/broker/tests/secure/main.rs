//! A broker with logins, rights and quotas, without sockets.
