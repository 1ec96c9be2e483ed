"""Each capability with each client. The results are kept in `results`, and make the table of docs/clients.md."""
