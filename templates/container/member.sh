#!/bin/sh
# The command of containers that have the variables MEMBER_NAME, MEMBER_FIRST and so on, which "aurora serve" reads.
# New containers run "aurora serve" itself, with AURORA_PEERS and a secret.
exec aurora serve
