name: Install PostgreSQL 19
description: Installs the server and its headers from the packages of the PostgreSQL project.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        sudo apt-get update
        sudo apt-get install -y postgresql-common
        sudo /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y
        echo 'create_main_cluster = false' | sudo tee -a /etc/postgresql-common/createcluster.conf
        sudo apt-get install -y postgresql-19 postgresql-server-dev-19 postgresql-19-pgvector
