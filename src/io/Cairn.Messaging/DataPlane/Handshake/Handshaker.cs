using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;

namespace Cairn.Messaging.DataPlane.Handshake;

/// <summary>
/// Performs the handshake on a connected socket: the banner, TLS in secure mode, then Hello, HelloReply and AuthProof.
/// In crc mode, both ends sign both hello messages, including their nonces, so a recorded handshake cannot be replayed.
/// </summary>
/// <remarks>
/// The connection is secure if either end requires that, so the unauthenticated banners can never lower the mode.
/// </remarks>
/// <param name="plain">The channel on the socket. The handshaker takes ownership of it.</param>
internal sealed class Handshaker(IByteChannel plain, HostPort remote, DataPlaneOptions options)
{
    /// <summary>
    /// Fits in a connection's initial receive buffer, so unauthenticated peers cannot make that buffer grow.
    /// </summary>
    private const int MaxHandshakeFrameBytes = 15 << 10;

    private const int NonceBytes = 32;

    /// <summary>The limit for text from an unauthenticated peer in a log line.</summary>
    private const int MaxTextChars = 64;
    private const int MaxRefusalChars = 500;

    private IByteChannel _channel = plain;
    private DataPlaneMode _mode = options.RequiredMode;
    private FrameReader? _reader;
    private X509Certificate2? _tlsPeer;
    private DataPlaneMode? _offered;

    /// <summary>Whether the initiator offered crc, and has not switched to TLS as required.</summary>
    public bool IsPeerModeTooWeak => _offered < _mode && _tlsPeer is null;

    /// <summary>The certificate from the peer's Hello, in crc mode.</summary>
    private X509Certificate2? _helloCertificate;

    /// <param name="target">The expected peer, or null to accept any peer.</param>
    public async Task<HandshakeResult> InitiateAsync(EntityName? target, CancellationToken cancellationToken)
    {
        _reader = new FrameReader(_channel);
        await _channel.SendAsync(Banner.Encode(_mode), cancellationToken).ConfigureAwait(false);
        DataPlaneMode accepted = await ReadBannerAsync(cancellationToken).ConfigureAwait(false);
        _mode =
            accepted >= _mode
                ? accepted
                : throw new HandshakeException(
                    HandshakeFailure.WrongMode,
                    "the peer uses the crc mode, but ms_mode or the cluster requires secure"
                );
        if (_mode == DataPlaneMode.Secure)
        {
            await StartTlsAsync(stream => stream.AuthenticateAsClientAsync(CreateClientTlsOptions(), cancellationToken))
                .ConfigureAwait(false);
        }

        ApplyHandshakeLimits();
        ByteString localHello = CreateHello(target?.ToString() ?? "", options.User ?? "");
        await SendAsync(new FrameHeader { Hello = localHello }, cancellationToken).ConfigureAwait(false);
        HelloReply reply = (
            await ReceiveAsync(FrameHeader.MessageOneofCase.HelloReply, cancellationToken).ConfigureAwait(false)
        ).HelloReply;
        Hello peerHello = ParseHello(reply.Hello);
        Credential peer = AuthenticatePeer(
            peerHello,
            HandshakeTranscript.Acceptor,
            localHello.Span,
            reply.Hello.Span,
            reply.Signature.Span
        );
        if (target is { } expected && peer.Name != expected)
        {
            throw new HandshakeException(
                HandshakeFailure.WrongPeer,
                $"the peer at {remote} is {peer.Name}, not {expected}"
            );
        }

        if (peerHello.User != (options.User ?? ""))
        {
            throw new HandshakeException(
                HandshakeFailure.WrongVersion,
                $"{peer.Name} did not confirm the user to act for"
            );
        }

        ByteString signature = Sign(HandshakeTranscript.Initiator, localHello.Span, reply.Hello.Span);
        await SendAsync(new FrameHeader { AuthProof = new AuthProof { Signature = signature } }, cancellationToken)
            .ConfigureAwait(false);
        return CompleteHandshake(peer, options.Time.GetTimestamp());
    }

    public async Task<HandshakeResult> AcceptAsync(CancellationToken cancellationToken)
    {
        _reader = new FrameReader(_channel);
        try
        {
            _offered = await ReadBannerAsync(cancellationToken).ConfigureAwait(false);
            _mode = _offered == DataPlaneMode.Secure ? DataPlaneMode.Secure : _mode;
        }
        catch (HandshakeException e) when (e.Reason == HandshakeFailure.WrongVersion)
        {
            // Send our banner so that the initiator can see that the version differs.
            await _channel.SendAsync(Banner.Encode(_mode), cancellationToken).ConfigureAwait(false);
            throw;
        }

        await _channel.SendAsync(Banner.Encode(_mode), cancellationToken).ConfigureAwait(false);
        if (_mode == DataPlaneMode.Secure)
        {
            await StartTlsAsync(stream => stream.AuthenticateAsServerAsync(CreateServerTlsOptions(), cancellationToken))
                .ConfigureAwait(false);
        }

        ApplyHandshakeLimits();
        // Keep the bytes exactly as sent. Another encoder may serialize the same message differently, and the signature
        // covers its bytes.
        ByteString sent = (
            await ReceiveAsync(FrameHeader.MessageOneofCase.Hello, cancellationToken).ConfigureAwait(false)
        ).Hello;
        Hello peerHello = ParseHello(sent);
        try
        {
            if (peerHello.Target.Length > 0 && peerHello.Target != options.Identity.Name.ToString())
            {
                throw new HandshakeException(
                    HandshakeFailure.WrongPeer,
                    $"this daemon is {options.Identity.Name}, not {PrintableText.Truncate(peerHello.Target, MaxTextChars)}"
                );
            }

            ValidateHello(peerHello);
            EntityName? user =
                peerHello.User.Length == 0 ? null
                : EntityName.TryParse(peerHello.User, out EntityName name) ? name
                : throw new HandshakeException(
                    HandshakeFailure.NotAuthenticated,
                    "invalid user name: expected client.NAME"
                );

            // Reject early: the initiator authenticates last and then considers itself connected.
            if (Credential.TryRead(GetPeerCertificate(peerHello), out Credential claimed))
            {
                EnsureAuthorized(claimed with { User = user });
            }

            ByteString localHello = CreateHello("", peerHello.User);
            ByteString signature = Sign(HandshakeTranscript.Acceptor, sent.Span, localHello.Span);
            long startTimestamp = options.Time.GetTimestamp();
            await SendAsync(
                    new FrameHeader
                    {
                        HelloReply = new HelloReply { Hello = localHello, Signature = signature },
                    },
                    cancellationToken
                )
                .ConfigureAwait(false);
            AuthProof proof = (
                await ReceiveAsync(FrameHeader.MessageOneofCase.AuthProof, cancellationToken).ConfigureAwait(false)
            ).AuthProof;
            Credential peer = AuthenticatePeer(
                peerHello,
                HandshakeTranscript.Initiator,
                sent.Span,
                localHello.Span,
                proof.Signature.Span
            );
            return CompleteHandshake(peer with { User = user }, startTimestamp);
        }
        catch (HandshakeException e)
        {
            await SendAsync(
                    new FrameHeader
                    {
                        Refused = new Refused { Reason = (uint)e.Reason, Message = e.Message },
                    },
                    cancellationToken
                )
                .ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Releases all resources after a failed handshake.</summary>
    public void Abort()
    {
        _reader?.Dispose();
        _channel.Dispose();
    }

    private HandshakeResult CompleteHandshake(Credential peer, long startTimestamp)
    {
        _reader!.MaxHeader = FramePreamble.MaxHeaderBytes;
        _reader.MaxPayload = FramePreamble.MaxPayloadBytes;
        return new HandshakeResult(peer, _channel, _reader, startTimestamp);
    }

    private void ApplyHandshakeLimits()
    {
        _reader!.MaxHeader = MaxHandshakeFrameBytes;
        _reader.MaxPayload = 0;
    }

    private async Task<DataPlaneMode> ReadBannerAsync(CancellationToken cancellationToken) =>
        Banner.Decode(
            await _reader!.ReadRawAsync(Banner.Bytes, cancellationToken).ConfigureAwait(false)
                ?? throw new HandshakeException(
                    HandshakeFailure.NotCairn,
                    "the peer closed the connection before sending its banner"
                )
        );

    private ByteString CreateHello(string target, string user) =>
        new Hello
        {
            Fsid = ByteString.CopyFrom(options.Fsid.ToByteArray(bigEndian: true)),
            Entity = options.Identity.Name.ToString(),
            Target = target,
            User = user,
            Version = Banner.ProtocolVersion,
            Mode = (uint)_mode,
            Nonce = ByteString.CopyFrom(RandomNumberGenerator.GetBytes(NonceBytes)),
            Certificate =
                _mode == DataPlaneMode.Crc
                    ? ByteString.CopyFrom(options.Identity.Certificate.RawData)
                    : ByteString.Empty,
        }.ToByteString();

    private static Hello ParseHello(ByteString bytes)
    {
        try
        {
            return Hello.Parser.ParseFrom(bytes);
        }
        catch (InvalidProtocolBufferException e)
        {
            throw new HandshakeException(
                HandshakeFailure.NotCairn,
                $"the peer's Hello frame is malformed: {e.Message}",
                e
            );
        }
    }

    /// <summary>
    /// Checks what can be validated before any signature: the cluster, version and mode, and the nonce length.
    /// </summary>
    private void ValidateHello(Hello hello)
    {
        if (hello.Fsid.Length != 16 || new Guid(hello.Fsid.Span, bigEndian: true) != options.Fsid)
        {
            string peerFsid =
                hello.Fsid.Length == 16 ? new Guid(hello.Fsid.Span, bigEndian: true).ToString() : "(malformed)";
            throw new HandshakeException(
                HandshakeFailure.WrongFsid,
                $"fsid mismatch: the peer belongs to cluster {peerFsid}, but this process belongs to {options.Fsid}"
            );
        }

        if (hello.Version != Banner.ProtocolVersion || hello.Mode != (uint)_mode || hello.Nonce.Length != NonceBytes)
        {
            throw new HandshakeException(
                HandshakeFailure.WrongVersion,
                "the peer's Hello frame does not match its banner"
            );
        }
    }

    private Credential AuthenticatePeer(
        Hello hello,
        ReadOnlySpan<byte> role,
        ReadOnlySpan<byte> initiator,
        ReadOnlySpan<byte> acceptor,
        ReadOnlySpan<byte> signature
    )
    {
        ValidateHello(hello);
        X509Certificate2 certificate = GetPeerCertificate(hello);
        if (
            !options.Identity.TryVerify(certificate, out Credential peer, out string error)
            || peer.Name.ToString() != hello.Entity
        )
        {
            throw new HandshakeException(
                HandshakeFailure.NotAuthenticated,
                error.Length > 0
                    ? error
                    : $"the peer claims to be '{PrintableText.Truncate(hello.Entity, MaxTextChars)}', "
                        + $"but its certificate was issued to {peer.Name}"
            );
        }

        if (
            _tlsPeer is null
            && !EntityIdentity.VerifySignature(
                certificate,
                HandshakeTranscript.Build(role, initiator, acceptor),
                signature
            )
        )
        {
            throw new HandshakeException(
                HandshakeFailure.NotAuthenticated,
                $"invalid handshake signature from {peer.Name}"
            );
        }

        EnsureAuthorized(peer);
        return peer;
    }

    private X509Certificate2 GetPeerCertificate(Hello peerHello) =>
        _tlsPeer ?? (_helloCertificate ??= LoadCertificate(peerHello.Certificate.Span));

    private void EnsureAuthorized(Credential peer)
    {
        if ((options.RefusalReason(peer) ?? options.Identity.GetRefusalReason(peer)) is { } reason)
        {
            throw new HandshakeException(HandshakeFailure.NotAuthenticated, reason);
        }
    }

    private ByteString Sign(ReadOnlySpan<byte> role, ReadOnlySpan<byte> initiator, ReadOnlySpan<byte> acceptor) =>
        _mode == DataPlaneMode.Secure
            ? ByteString.Empty
            : ByteString.CopyFrom(options.Identity.Sign(HandshakeTranscript.Build(role, initiator, acceptor)));

    private static X509Certificate2 LoadCertificate(ReadOnlySpan<byte> der)
    {
        try
        {
            return X509CertificateLoader.LoadCertificate(der);
        }
        catch (CryptographicException e)
        {
            throw new HandshakeException(HandshakeFailure.NotAuthenticated, "the peer's certificate is malformed", e);
        }
    }

    private async Task StartTlsAsync(Func<SslStream, Task> authenticate)
    {
        TlsChannel channel = new(_channel);
        _channel = channel;
        try
        {
            await authenticate(channel.Tls).ConfigureAwait(false);
        }
        catch (AuthenticationException e)
        {
            throw new HandshakeException(HandshakeFailure.NotAuthenticated, $"TLS handshake failed: {e.Message}", e);
        }

        _tlsPeer =
            channel.Tls.RemoteCertificate as X509Certificate2
            ?? throw new HandshakeException(
                HandshakeFailure.NotAuthenticated,
                "the peer did not present a certificate"
            );
        _reader!.Dispose();
        _reader = new FrameReader(_channel);
    }

    private SslClientAuthenticationOptions CreateClientTlsOptions() =>
        new()
        {
            EnabledSslProtocols = SslProtocols.Tls13,
            TargetHost = "",
            ClientCertificateContext = options.Identity.TlsContext,
            RemoteCertificateValidationCallback = options.Identity.CreatePeerValidator(static _ => true),
        };

    private SslServerAuthenticationOptions CreateServerTlsOptions() =>
        new()
        {
            EnabledSslProtocols = SslProtocols.Tls13,
            ClientCertificateRequired = true,
            ServerCertificateContext = options.Identity.TlsContext,
            RemoteCertificateValidationCallback = options.Identity.CreatePeerValidator(static _ => true),
        };

    private async Task SendAsync(FrameHeader header, CancellationToken cancellationToken)
    {
        FrameWriter writer = new(_channel);
        writer.BeginBatch();
        try
        {
            if (!writer.TryAdd(new HandshakeFrame(header)))
            {
                await writer.AddLargeFrameAsync(cancellationToken).ConfigureAwait(false);
            }

            await writer.FlushAsync(cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            writer.EndBatch();
        }
    }

    private async Task<FrameHeader> ReceiveAsync(
        FrameHeader.MessageOneofCase expected,
        CancellationToken cancellationToken
    )
    {
        (Frame Frame, PooledBuffer Payload)? received = await _reader!
            .ReadAsync(cancellationToken)
            .ConfigureAwait(false);
        FrameHeader? header = (received?.Frame as HandshakeFrame)?.Header;
        if (header?.MessageCase == FrameHeader.MessageOneofCase.Refused)
        {
            HandshakeFailure reason = Enum.IsDefined((HandshakeFailure)header.Refused.Reason)
                ? (HandshakeFailure)header.Refused.Reason
                : HandshakeFailure.NotCairn;
            throw new HandshakeException(
                reason,
                $"{remote} refused the connection: {PrintableText.Truncate(header.Refused.Message, MaxRefusalChars)}"
            );
        }

        return header?.MessageCase == expected
            ? header
            : throw new HandshakeException(
                HandshakeFailure.NotCairn,
                received is null
                    ? $"the peer closed the connection instead of sending {expected}"
                    : $"unexpected frame during the handshake: expected {expected}"
            );
    }
}
