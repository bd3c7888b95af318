use super::*;

const CLUSTER: ClusterId = ClusterId(0x0102);
const CLAIM: StartClaim = StartClaim { counter: 6, nonce: 9, continues: [8, 0, 0, 0, 0, 0, 0, 0] };
const CLAIM_BYTES: &[u8] = b"\x06\x09\x08\0\0\0\0\0\0\0";

#[test]
fn the_bytes_of_a_hello_never_change() {
    let client = encode_hello(&Hello::Client { cluster_id: None });
    assert_eq!(client, b"\x93CHFIRE\n\x00\x05\x00\x02\x00\x00");
    let client = encode_hello(&Hello::Client { cluster_id: Some(CLUSTER) });
    assert_eq!(client, b"\x93CHFIRE\n\x00\x05\x00\x04\x00\x01\x82\x02");
    let peer = encode_hello(&Hello::Peer(PeerHello {
        cluster_id: CLUSTER,
        node_id: 1,
        incarnation: 300,
        claim: CLAIM,
        expected_node_id: 2,
        lane: Lane::Snapshot,
    }));
    assert_eq!(
        peer,
        b"\x93CHFIRE\n\x00\x05\x00\x12\x01\x82\x02\x01\xac\x02\x06\x09\x08\0\0\0\0\0\0\0\x02\x02"
    );
}

#[test]
fn the_bytes_of_a_reply_never_change() {
    let identity = Identity { cluster_id: CLUSTER, node_id: 3, incarnation: 5, claim: CLAIM };
    let node_info = NodeInfo { identity, time_ms: 300 };
    let name = |name: &str| name.to_owned();
    let cases: [(HandshakeResponse, &[u8]); 17] = [
        (
            HandshakeResponse::Welcome(node_info),
            b"\x00\x11\x00\x82\x02\x03\x05\x06\x09\x08\0\0\0\0\0\0\0\xac\x02",
        ),
        (
            HandshakeResponse::Refused(HandshakeRefusal::WrongCluster {
                asked: ClusterId(9),
                actual: CLUSTER,
            }),
            b"\x00\x05\x01\x00\x09\x82\x02",
        ),
        (
            HandshakeResponse::Refused(HandshakeRefusal::NewerProtocol { newest: 1 }),
            b"\x00\x03\x01\x01\x01",
        ),
        (
            HandshakeResponse::Refused(HandshakeRefusal::WrongNode { expected: 1, actual: 2 }),
            b"\x00\x04\x01\x02\x01\x02",
        ),
        (
            HandshakeResponse::Refused(HandshakeRefusal::OtherIncarnation { node_id: 4 }),
            b"\x00\x03\x01\x03\x04",
        ),
        (HandshakeResponse::Refused(HandshakeRefusal::PeersOnly), b"\x00\x02\x01\x04"),
        (HandshakeResponse::Refused(HandshakeRefusal::ClientsOnly), b"\x00\x02\x01\x05"),
        (HandshakeResponse::Refused(HandshakeRefusal::Full { held: 7 }), b"\x00\x03\x01\x06\x07"),
        (HandshakeResponse::Refused(HandshakeRefusal::Malformed), b"\x00\x02\x01\x07"),
        (HandshakeResponse::Refused(HandshakeRefusal::SignatureRequired), b"\x00\x02\x01\x08"),
        (HandshakeResponse::Refused(HandshakeRefusal::NotAuthenticated), b"\x00\x02\x01\x09"),
        (HandshakeResponse::Refused(HandshakeRefusal::SignatureDoesNotMatch), b"\x00\x02\x01\x0a"),
        (
            HandshakeResponse::Refused(HandshakeRefusal::RequestTimeTooSkewed {
                skew_seconds: 300,
            }),
            b"\x00\x04\x01\x0b\xac\x02",
        ),
        (
            HandshakeResponse::Refused(HandshakeRefusal::WrongClusterName {
                asked: name("a"),
                actual: name("b"),
            }),
            b"\x00\x06\x01\x0c\x01a\x01b",
        ),
        (HandshakeResponse::Refused(HandshakeRefusal::TlsRequired), b"\x00\x02\x01\x0d"),
        (
            HandshakeResponse::Refused(HandshakeRefusal::StaleStart { node_id: 4, counter: 9 }),
            b"\x00\x04\x01\x0f\x04\x09",
        ),
        (
            HandshakeResponse::Refused(HandshakeRefusal::OtherCertificate {
                node_id: 4,
                address: name("h:1"),
            }),
            b"\x00\x07\x01\x10\x04\x03h:1",
        ),
    ];
    for (reply, expected) in cases {
        let bytes = encode_handshake_response(&reply);
        assert_eq!(&bytes[..10], b"\x93CHFIRE\n\x00\x05", "{reply:?}");
        assert_eq!(&bytes[10..], expected, "{reply:?}");
        assert_eq!(decode_handshake_response(&bytes[HEADER_BYTES..]), Ok(reply));
    }
}

#[test]
fn the_bytes_of_a_signed_handshake_never_change() {
    let [nonce, mac] = [[7; 32], [9; 32]];
    let client = encode_hello(&Hello::SignedClient {
        cluster_id: None,
        cluster_name: "c".to_owned(),
        access_key_id: "K1".to_owned(),
        nonce,
    });
    assert_eq!(body_of(&client), [&b"\x02\x00\x01c\x02K1"[..], &nonce].concat());
    let peer = PeerHello {
        cluster_id: CLUSTER,
        node_id: 1,
        incarnation: 300,
        claim: CLAIM,
        expected_node_id: 2,
        lane: Lane::Snapshot,
    };
    let cluster_name = "c".to_owned();
    let access_key_id = "@p".to_owned();
    let peer = encode_hello(&Hello::SignedPeer { peer, cluster_name, access_key_id, nonce });
    let expected =
        [&b"\x03\x82\x02\x01\xac\x02"[..], CLAIM_BYTES, b"\x02\x02\x01c\x02@p", &nonce].concat();
    assert_eq!(body_of(&peer), expected);
    let identity = Identity { cluster_id: CLUSTER, node_id: 3, incarnation: 5, claim: CLAIM };
    let node_info = NodeInfo { identity, time_ms: 300 };
    let challenge = encode_handshake_response(&HandshakeResponse::Challenge { node_info, nonce });
    assert_eq!(
        body_of(&challenge),
        [&b"\x02\x82\x02\x03\x05"[..], CLAIM_BYTES, b"\xac\x02", &nonce].concat()
    );
    let confirmed = encode_handshake_response(&HandshakeResponse::Confirmed { mac });
    assert_eq!(body_of(&confirmed), [&b"\x03"[..], &mac].concat());
    let proof = encode_proof(&Proof { unix_seconds: 300, signature: mac });
    assert_eq!(body_of(&proof), [&b"\xac\x02"[..], &mac].concat());
}

#[test]
fn a_key_share_follows_its_message_and_only_from_version_5_on() {
    let hello = Hello::Client { cluster_id: None };
    let message = encode_with_share(5, &hello, Some([7; 32]));
    assert_eq!(message, [&b"\x93CHFIRE\n\x00\x05\x00\x22\x00\x00"[..], &[7; 32]].concat());
    let decoded = |version, bytes: usize| {
        let body = body_of(&message)[..bytes].to_vec();
        Received { version, body }.decode_with_share::<Hello>()
    };
    assert_eq!(decoded(5, 34), Ok((hello.clone(), Some([7; 32]))));
    assert_eq!(decoded(5, 2), Ok((hello, None)));
    assert_eq!(decoded(5, 33), Err(CodecError::TrailingBytes { bytes: 31 }));
    assert_eq!(decoded(4, 34), Err(CodecError::TrailingBytes { bytes: 32 }));
}

#[tokio::test]
async fn the_first_wrong_byte_ends_a_handshake() {
    // After these bytes the other end stays connected and silent.
    for bytes in [&b"G"[..], b"\x93CHFIRE\r", b"\0\0\0\0"] {
        let (mut near, mut far) = tokio::io::duplex(64);
        far.write_all(bytes).await.expect("the pipe is not full");
        let received = receive(&mut near).await;
        assert!(matches!(received, Err(HandshakeError::NotChainfire)), "{bytes:?}");
    }
}

#[tokio::test]
async fn tls_is_known_by_its_first_byte() {
    let (mut near, mut far) = tokio::io::duplex(64);
    far.write_all(b"\x16\x03\x01\x02").await.expect("the pipe is not full");
    assert!(matches!(receive(&mut near).await, Err(HandshakeError::TlsUnexpected)));
}

#[tokio::test]
async fn a_long_handshake_is_refused_from_its_header() {
    let (mut near, mut far) = tokio::io::duplex(64);
    far.write_all(b"\x93CHFIRE\n\x00\x01\xff\xff").await.expect("the pipe is not full");
    let received = receive(&mut near).await;
    assert!(matches!(received, Err(HandshakeError::TooLong { bytes: 0xffff })));
}

#[tokio::test(start_paused = true)]
async fn a_silent_end_runs_into_the_timeout() {
    let (mut near, _far) = tokio::io::duplex(64);
    let hello = Hello::Client { cluster_id: None };
    let greeted =
        crate::rpc::transport::greet(&mut near, &hello, None, Duration::from_secs(3)).await;
    assert!(matches!(greeted, Err(HandshakeError::Timeout)));
}
