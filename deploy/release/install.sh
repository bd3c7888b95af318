#!/bin/sh
# Installs Chainfire from a release, without root. Nothing is installed unless the archive matches its checksum
# and the binary runs. The work starts on the last line, so a script that was cut off in transit does nothing.
set -eu
umask 022

usage='usage: sh install.sh [--from URL_OR_DIRECTORY] [--prefix DIRECTORY]
  --from    where the files of the release are
  --prefix  where to create bin/ and share/ [default: ~/.local]'
# A published script has the address of its release here.
release=
prefix="${HOME:+$HOME/.local}"

fail() {
    printf 'install.sh: %s\n' "$*" >&2
    exit 1
}

parse_arguments() {
    while [ $# -gt 0 ]; do
        case "$1" in
        --from=*) release="${1#*=}" ;;
        --prefix=*) prefix="${1#*=}" ;;
        --from | --prefix)
            [ $# -gt 1 ] || fail "$1 needs a value"
            parse_arguments "$1=$2"
            shift
            ;;
        -h | --help) echo "$usage" && exit ;;
        *) fail "unknown argument $1; see --help" ;;
        esac
        shift
    done
}

platform() {
    case "$(uname -sm)" in
    'Linux x86_64') echo linux-amd64 ;;
    'Linux aarch64') echo linux-arm64 ;;
    *) fail "there is no binary for $(uname -sm); install with Cargo" ;;
    esac
}

# fetch NAME: copies a file of the release into $work.
fetch() {
    location="${release%/}/$1"
    if [ "${location#*://}" = "$location" ]; then
        cp -- "$location" "$work/$1"
    elif command -v curl >/dev/null; then
        curl --fail --silent --show-error --location --retry 2 --connect-timeout 30 --speed-time 60 \
            --output "$work/$1" --url "$location"
    elif command -v wget >/dev/null; then
        wget -q -t 3 -T 60 -O "$work/$1" -- "$location"
    else
        fail "a download needs curl or wget; install one, or give --from a directory"
    fi || fail "cannot get $location, or cannot save it in $prefix"
}

main() {
    parse_arguments "$@"
    [ -n "$release" ] || fail "give --from the URL or the directory of a release"
    [ -n "$prefix" ] || fail "give --prefix the directory to install in"
    case "$prefix" in
    /*) ;;
    # A shell leaves the tilde of --prefix=~/x alone, and a directory with that name is dangerous to remove.
    [~]*) fail "the shell did not expand the ~ in $prefix; write \$HOME instead" ;;
    *) prefix="$PWD/$prefix" ;;
    esac
    prefix="${prefix%/}"
    platform="$(platform)"

    # A run that was killed could not clean up.
    rm -rf "$prefix"/bin/.chainfire-install.?????? 2>/dev/null || true
    # Beside the binary, so that one rename replaces it, even while it runs. /tmp may also forbid running programs.
    { mkdir -p "$prefix/bin" "$prefix/share" && work="$(mktemp -d "$prefix/bin/.chainfire-install.XXXXXX")"; } ||
        fail "cannot write to $prefix; choose another --prefix"
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT PIPE QUIT TERM

    fetch SHA256SUMS
    line="$(tr -d '\r' <"$work/SHA256SUMS" | grep -m 1 -E "^[0-9a-f]{64} [ *]chainfire-[0-9A-Za-z.+-]+-$platform\.tar\.gz$")" ||
        fail "the SHA256SUMS of $release lists no archive for $platform"
    archive="${line##*[ *]}"
    fetch "$archive"
    checksum="$(sha256sum <"$work/$archive")"
    [ "${checksum%% *}" = "${line%% *}" ] || fail "$archive does not match its checksum; download it again"

    (cd "$work" && tar -xzof "$archive" --strip-components 1) || fail "cannot unpack $archive in $prefix; nothing was installed"
    version="$("$work/bin/chainfire" --version)" ||
        fail "the binary does not run here; it needs glibc 2.28 or later, and a file system without noexec"
    (cd "$work/share" && find . -type f -exec sh -ec 'for file; do install -D -m 644 "$file" "$0/$file"; done' "$prefix/share" {} +) ||
        fail "cannot write to $prefix/share; the binary was not installed"
    mv -f "$work/bin/chainfire" "$prefix/bin/" || fail "cannot replace $prefix/bin/chainfire"
    printf 'installed %s as %s\n' "$version" "$prefix/bin/chainfire"
    [ "$prefix" = /usr ] || printf 'the manual, which messages cite as /usr/share/doc/chainfire, is in %s\n' "$prefix/share/doc/chainfire"
    [ "$(command -v chainfire)" = "$prefix/bin/chainfire" ] || printf 'put %s at the start of your PATH\n' "$prefix/bin"
}

{ main "$@"; }
