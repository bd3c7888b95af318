use std::cell::RefCell;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::frames::{Incoming, Outgoing, PREFACE};

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
}

fn filtered(input: &[u8], piece_bytes: usize) -> Vec<u8> {
    let mut incoming = Incoming::default();
    input.chunks(piece_bytes).flat_map(|it| incoming.filter(it).unwrap_or(it.to_vec())).collect()
}

#[test]
fn only_invalid_authorities_change_however_the_bytes_arrive() {
    let headers = |block: &[u8]| frame(1, 4, block);
    let same = |bytes: Vec<u8>| (bytes.clone(), bytes);
    let long = |byte| headers(&[&b"\x01\x7f\xad\x01"[..], &[byte; 300]].concat());
    let (sent, expected): (Vec<_>, Vec<_>) = [
        same(PREFACE.to_vec()),
        same(frame(0, 0, &headers(b"\x41\x01/"))),
        same(headers(b"\x83\x41\x03a:1")),
        (headers(b"\x40\x0a:authority\x07a:1,b:2"), headers(b"\x40\x0a:authority\x07xxxxxxx")),
        same(headers(b"\x40\x01k\x01/\x0f\x2f\x01/")),
        // The name refers to the second entry of the dynamic table.
        (headers(b"\x0f\x30\x01/"), headers(b"\x0f\x30\x01x")),
        // Four slashes, Huffman-encoded.
        (headers(b"\x01\x83\x61\x86\x18"), headers(b"\x01\x04xxxx")),
        (headers(b"\x81\x83"), headers(b"\x83")),
        (long(b'/'), long(b'x')),
        (
            [frame(1, 0x29, b"\x02\0\0\0\0\0\x01\x02/\0\0"), frame(9, 4, b"/\x83")].concat(),
            frame(1, 5, b"\x01\x02xx\x83"),
        ),
        // Too long to buffer.
        same(b"\x10\0\0\x01\x04\0\0\0\x01\x01\x01/".to_vec()),
    ]
    .into_iter()
    .unzip();
    for piece_bytes in 1..=sent.concat().len() {
        assert_eq!(filtered(&sent.concat(), piece_bytes), expected.concat(), "{piece_bytes}");
        assert_eq!(filtered(b"POST / HTTP/1.0\r\n\r\n", piece_bytes), b"POST / HTTP/1.0\r\n\r\n");
    }
}

#[test]
fn resets_and_goaways_with_an_error_are_reported() {
    let reset = |code| frame(3, 0, &[0, 0, 0, code]);
    let sent =
        [frame(0, 0, &reset(2)), reset(8), reset(1), frame(7, 0, b"\0\0\0\x01\0\0\0\x09why")];
    for piece_bytes in 1..70 {
        let (mut outgoing, codes) = (Outgoing::default(), RefCell::new(Vec::new()));
        for piece in sent.concat().chunks(piece_bytes) {
            outgoing.scan(piece, |code| codes.borrow_mut().push(code));
        }
        assert_eq!(codes.take(), [1, 9]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_output_does_not_depend_on_the_pieces(
        frames in prop::collection::vec((0..3_usize, any::<u8>(), any::<Vec<u8>>()), 0..8),
        piece_bytes in 1..64_usize,
    ) {
        let frames = frames.iter().flat_map(|(kind, flags, it)| frame([0, 1, 9][*kind], *flags, it));
        let input: Vec<_> = PREFACE.iter().copied().chain(frames).collect();
        prop_assert_eq!(filtered(&input, piece_bytes), filtered(&input, input.len()));
    }
}
