# shellcheck shell=bash
# Reads what a Linux program of any architecture needs. Each function takes the program's path.

# The name that Debian and OCI use.
architecture_of() {
    case "$(LC_ALL=C readelf --file-header "$1" | grep Machine:)" in
    *X86-64) echo amd64 ;;
    *AArch64) echo arm64 ;;
    *)
        echo "$1 is not a Linux program for x86-64 or arm64" >&2
        return 1
        ;;
    esac
}

# The oldest release of glibc that has all of the program's symbols. Empty for a static program.
glibc_of() {
    LC_ALL=C readelf --version-info "$1" | sed -n 's/.*Name: GLIBC_\([0-9][0-9.]*\).*/\1/p' | sort -V | tail -n 1
}

libraries_of() {
    LC_ALL=C readelf --dynamic "$1" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p'
}

loader_of() {
    LC_ALL=C readelf --program-headers "$1" | sed -n 's/.*program interpreter: \(.*\)\]/\1/p'
}
