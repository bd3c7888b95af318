name: Prepare
description: Gives a Debian container what the scripts do not install themselves.
runs:
  using: composite
  steps:
    # The checkout belongs to the host's user, and the container runs as root.
    - run: git config --global --add safe.directory '*'
      shell: bash
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
        generate-run-shell: false
        post-cleanup: none
