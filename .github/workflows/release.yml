# Publishes the release of a tag vX.Y.Z: the npm package, and an image for x64 and arm64. See docs/DEVELOPING.md.
name: Release

on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+']

permissions:
  contents: read

concurrency: release

defaults:
  run:
    shell: bash

jobs:
  package:
    runs-on: ubuntu-24.04
    # The compiled library needs a glibc that is as new as that of its build.
    container: node:26-bookworm
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The build asks git for the commit, in a clone that is not root's.
      - run: git config --global --add safe.directory "$PWD"
      - run: npm ci --ignore-scripts
      - run: .ci/pack "$GITHUB_REF_NAME" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
      - uses: actions/upload-artifact@v6
        with:
          name: package
          path: openaurora-*.tgz
          if-no-files-found: error

  test:
    needs: package
    uses: ./.github/workflows/ci.yml

  long:
    needs: package
    uses: ./.github/workflows/long.yml
    with:
      release: true

  image:
    needs: package
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 40
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the image
        run: |
          docker build -f templates/container/Dockerfile -t "openaurora:$ARCH" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --label "org.opencontainers.image.version=${GITHUB_REF_NAME#v}" \
            --label "org.opencontainers.image.revision=$GITHUB_SHA" .
      - name: Run a cluster in it
        run: |
          docker run -d --name db -e POSTGRES_PASSWORD=secret "openaurora:$ARCH"
          trap 'docker logs db' EXIT
          docker exec db curl --silent --fail --retry 150 --retry-delay 2 --retry-all-errors http://127.0.0.1:6480/ready
          docker exec db psql postgresql://postgres:secret@127.0.0.1:6432/postgres -c 'create table t as select 1'
          docker stop -t 90 db
      - run: docker save -o "$ARCH.tar" "openaurora:$ARCH"
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.arch }}
          path: ${{ matrix.arch }}.tar
          retention-days: 7

  # Only this job can publish, and it runs no code of the project or its dependencies.
  publish:
    needs: [test, long, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      id-token: write
      packages: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: '{package,image-*}'
          merge-multiple: true
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Push the image
        env:
          TOKEN: ${{ github.token }}
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}" version="${GITHUB_REF_NAME#v}"
          docker login ghcr.io -u "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for arch in amd64 arm64; do
            docker load -i "$arch.tar"
            docker tag "openaurora:$arch" "$image:$version-$arch"
            docker push "$image:$version-$arch"
          done
          docker buildx imagetools create -t "$image:$version" "$image:$version"-{amd64,arm64}
      # npm accepts a version only once. The first one is published by hand, and a job that has failed may be run again.
      - name: Publish the package
        run: |
          if [ -z "$(npm view "openaurora@${GITHUB_REF_NAME#v}" version || true)" ]; then
            npm publish ./openaurora-*.tgz --provenance --access public
          fi
      # Last, so that "latest" never names a release that npm has refused.
      - name: Mark the image as the latest
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}"
          docker buildx imagetools create -t "$image:latest" "$image:${GITHUB_REF_NAME#v}"
