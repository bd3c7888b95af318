# shellcheck shell=bash

# Packages the working tree as $scratch/chainfire.crate and unpacks that into $scratch/crate.
package_crate() {
    cargo package --locked --package chainfire --allow-dirty --no-verify --target-dir "${scratch:?}/packaging"
    mv "$scratch"/packaging/package/chainfire-*.crate "$scratch/chainfire.crate"
    mkdir "$scratch/crate"
    tar -xzf "$scratch/chainfire.crate" -C "$scratch/crate" --strip-components 1
}
