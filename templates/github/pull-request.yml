# Tests each pull request on a branch of its own. Copy it to .github/workflows, and see docs/use/API.md. It needs:
#   the variable AURORA_API_URL   the address of the API server, such as https://db.example.org:8443
#   the variable AURORA_PACKAGE   a URL or path of the file that "npm pack" makes of OpenAurora
#   the secret AURORA_API_KEY     from: aurora api key create ci --restricted
name: Pull request

on:
  pull_request:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    # Pull requests from forks get no secrets.
    if: github.event.pull_request.head.repo.full_name == github.repository
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      API: ${{ vars.AURORA_API_URL }}
      DATABASE: shop
      # The author of the pull request chooses head_ref. In a variable it stays text; never put it into a script.
      BRANCH: ci-${{ github.run_id }}-${{ github.run_attempt }}/${{ github.head_ref }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Install
        env:
          PACKAGE: ${{ vars.AURORA_PACKAGE }}
        run: |
          npm install --global --ignore-scripts "$PACKAGE"
          npm ci

      # With the expiry, the branch also goes when the runner dies.
      - name: Create the branch
        id: create
        env:
          AURORA_API_KEY: ${{ secrets.AURORA_API_KEY }}
        run: |
          created=$(aurora branch create "$BRANCH" --api "$API" --if-not-exists -d "$DATABASE" --expires 2h --json)
          echo "::add-mask::$(jq -er .connection.password <<< "$created")"
          jq -er 'select(.connection.password) | "DATABASE_URL=" + .url' <<< "$created" >> "$GITHUB_ENV"

      - name: Migrate
        id: migrate
        run: npm run migrate

      - name: Test
        id: test
        run: npm test

      - name: Show the schema difference
        id: diff
        if: ${{ !cancelled() && steps.migrate.outcome == 'success' }}
        env:
          AURORA_API_KEY: ${{ secrets.AURORA_API_KEY }}
        # Indented, so that Markdown shows it as it is.
        run: aurora branch schema-diff main "$BRANCH" --api "$API" -d "$DATABASE" 2>&1 | sed 's/^/    /' >> "$GITHUB_STEP_SUMMARY"

      - name: Delete the branch
        id: delete
        if: ${{ always() && steps.create.outcome != 'skipped' }}
        env:
          AURORA_API_KEY: ${{ secrets.AURORA_API_KEY }}
        run: aurora branch delete "$BRANCH" --api "$API" --if-exists
