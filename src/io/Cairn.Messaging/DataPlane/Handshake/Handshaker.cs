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
using MessageType = Cairn.Messaging.Wire.FrameHeader.MessageOneofCase;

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
    private const int FsidBytes = 16;

    /// <summary>The limit for text from an unauthenticated peer in a log line.</summary>
    private const int MaxTextChars = 64;
    private const int MaxRefusalChars = 500;

    private IByteChannel _channel = plain;
    private DataPlaneMode _mode = options.RequiredMode;
    private FrameReader? _reader;

    /// <summary>The mode in the initiator's banner. Only the acceptor sets it.</summary>
    private DataPlaneMode? _offeredMode;

    /// <summary>The certificate that the peer presented in the TLS handshake, in secure mode.</summary>
    private X509Certificate2? _tlsCertificate;

    /// <summary>The certificate from the peer's Hello, in crc mode.</summary>
    private X509Certificate2? _helloCertificate;

    /// <summary>Whether the initiator offered crc, and has not switched to TLS as required.</summary>
    public bool IsPeerModeTooWeak => _offeredMode < _mode && _tlsCertificate is null;

    /// <summary>
    /// The acceptor waits for this before it answers. It gets the key that the initiator claims, which is unverified.
    /// </summary>
    public Func<Credential, CancellationToken, Task>? BeforeReply { get; init; }

    private FrameReader Reader => _reader ?? throw new InvalidOperationException("the handshake has not started");

    /// <summary>Performs the handshake as the end that opened the connection.</summary>
    /// <param name="target">The expected peer, or null to accept any peer.</param>
    public async Task<HandshakeResult> InitiateAsync(EntityName? target, CancellationToken cancellationToken)
    {
        _reader = new FrameReader(_channel);
        await NegotiateModeAsInitiatorAsync(cancellationToken).ConfigureAwait(false);
        ApplyHandshakeLimits();

        // The Hello names the expected peer and the user that this process acts for. Either may be empty.
        string user = options.User ?? "";
        ByteString localHello = CreateHello(target?.ToString() ?? "", user);
        await SendAsync(new FrameHeader { Hello = localHello }, cancellationToken).ConfigureAwait(false);

        // The acceptor replies with its own Hello, and with its signature over both.
        FrameHeader replyFrame = await ReceiveAsync(MessageType.HelloReply, cancellationToken).ConfigureAwait(false);
        HelloReply reply = replyFrame.HelloReply;
        Hello peerHello = ParseHello(reply.Hello);
        Credential peer = AuthenticatePeer(
            peerHello,
            peerRole: HandshakeTranscript.Acceptor,
            initiatorHello: localHello.Span,
            acceptorHello: reply.Hello.Span,
            reply.Signature.Span
        );
        ValidateAcceptor(peer, target, confirmedUser: peerHello.User, requestedUser: user);

        // This end then proves its own identity by signing both Hellos.
        ByteString signature = Sign(HandshakeTranscript.Initiator, localHello.Span, reply.Hello.Span);
        AuthProof proof = new() { Signature = signature };
        await SendAsync(new FrameHeader { AuthProof = proof }, cancellationToken).ConfigureAwait(false);

        return CompleteHandshake(peer, startTimestamp: options.Time.GetTimestamp());
    }

    /// <summary>
    /// Performs the handshake as the end that accepted the connection. If the handshake fails after a well-formed
    /// Hello, the reason is sent to the initiator.
    /// </summary>
    public async Task<HandshakeResult> AcceptAsync(CancellationToken cancellationToken)
    {
        _reader = new FrameReader(_channel);
        await NegotiateModeAsAcceptorAsync(cancellationToken).ConfigureAwait(false);
        ApplyHandshakeLimits();

        FrameHeader helloFrame = await ReceiveAsync(MessageType.Hello, cancellationToken).ConfigureAwait(false);
        Hello peerHello = ParseHello(helloFrame.Hello);
        try
        {
            return await AnswerHelloAsync(peerHello, helloFrame.Hello, cancellationToken).ConfigureAwait(false);
        }
        catch (HandshakeException e)
        {
            Refused refusal = new() { Reason = (uint)e.Reason, Message = e.Message };
            await SendAsync(new FrameHeader { Refused = refusal }, cancellationToken).ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Releases all resources after a failed handshake.</summary>
    public void Abort()
    {
        _reader?.Dispose();
        _channel.Dispose();
    }

    /// <summary>Exchanges banners, and starts TLS if the acceptor has chosen the secure mode.</summary>
    private async Task NegotiateModeAsInitiatorAsync(CancellationToken cancellationToken)
    {
        await _channel.SendAsync(Banner.Encode(_mode), cancellationToken).ConfigureAwait(false);
        DataPlaneMode acceptedMode = await ReadBannerAsync(cancellationToken).ConfigureAwait(false);
        if (acceptedMode < _mode)
        {
            throw new HandshakeException(
                HandshakeFailure.WrongMode,
                "the peer uses the crc mode, but ms_mode or the cluster requires secure"
            );
        }

        _mode = acceptedMode;
        if (_mode == DataPlaneMode.Secure)
        {
            await StartTlsAsync(stream => stream.AuthenticateAsClientAsync(CreateClientTlsOptions(), cancellationToken))
                .ConfigureAwait(false);
        }
    }

    /// <summary>Exchanges banners, and starts TLS if either end requires the secure mode.</summary>
    private async Task NegotiateModeAsAcceptorAsync(CancellationToken cancellationToken)
    {
        try
        {
            _offeredMode = await ReadBannerAsync(cancellationToken).ConfigureAwait(false);
        }
        catch (HandshakeException e) when (e.Reason == HandshakeFailure.WrongVersion)
        {
            // Send our banner so that the initiator can see that the version differs.
            await _channel.SendAsync(Banner.Encode(_mode), cancellationToken).ConfigureAwait(false);
            throw;
        }

        if (_offeredMode == DataPlaneMode.Secure)
        {
            _mode = DataPlaneMode.Secure;
        }

        await _channel.SendAsync(Banner.Encode(_mode), cancellationToken).ConfigureAwait(false);
        if (_mode == DataPlaneMode.Secure)
        {
            await StartTlsAsync(stream => stream.AuthenticateAsServerAsync(CreateServerTlsOptions(), cancellationToken))
                .ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Performs the accepting end of the handshake: validates the initiator's Hello, replies with a signed Hello, and
    /// then verifies the initiator's signature (its proof).
    /// </summary>
    /// <param name="peerHello">The initiator's Hello.</param>
    /// <param name="peerHelloBytes">
    /// The Hello exactly as it was sent. The signatures cover these bytes, and another encoder may serialize the same
    /// message differently.
    /// </param>
    /// <param name="cancellationToken">Cancels the handshake.</param>
    private async Task<HandshakeResult> AnswerHelloAsync(
        Hello peerHello,
        ByteString peerHelloBytes,
        CancellationToken cancellationToken
    )
    {
        ValidateTarget(peerHello.Target);
        ValidateHello(peerHello);

        // An initiator that is a gateway names the client that it acts for, which is not in its certificate.
        EntityName? user = ParseUser(peerHello.User);
        await AdmitEarlyAsync(peerHello, user, cancellationToken).ConfigureAwait(false);

        // The reply confirms the user, and proves this daemon's identity with a signature over both Hellos.
        ByteString localHello = CreateHello(target: "", peerHello.User);
        ByteString signature = Sign(HandshakeTranscript.Acceptor, peerHelloBytes.Span, localHello.Span);

        // The connection's age counts from before the reply, so that it is never younger here than for the initiator.
        long startTimestamp = options.Time.GetTimestamp();
        HelloReply reply = new() { Hello = localHello, Signature = signature };
        await SendAsync(new FrameHeader { HelloReply = reply }, cancellationToken).ConfigureAwait(false);

        // The initiator is authenticated only once its own signature has arrived.
        FrameHeader proofFrame = await ReceiveAsync(MessageType.AuthProof, cancellationToken).ConfigureAwait(false);
        Credential peer = AuthenticatePeer(
            peerHello,
            peerRole: HandshakeTranscript.Initiator,
            initiatorHello: peerHelloBytes.Span,
            acceptorHello: localHello.Span,
            proofFrame.AuthProof.Signature.Span
        );
        return CompleteHandshake(peer with { User = user }, startTimestamp);
    }

    /// <summary>
    /// Rejects or delays an initiator before its certificate has been verified, because it considers itself connected
    /// as soon as it has sent its proof.
    /// </summary>
    private async Task AdmitEarlyAsync(Hello peerHello, EntityName? user, CancellationToken cancellationToken)
    {
        X509Certificate2 certificate = GetPeerCertificate(peerHello);
        if (!Credential.TryRead(certificate, out Credential claimed))
        {
            return;
        }

        Credential peer = claimed with { User = user };
        EnsureAuthorized(peer);
        if (BeforeReply is not null)
        {
            await BeforeReply(peer, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Checks that the acceptor is the expected peer, if any, and that it has confirmed the user.</summary>
    private void ValidateAcceptor(Credential peer, EntityName? target, string confirmedUser, string requestedUser)
    {
        if (target is not null && peer.Name != target.Value)
        {
            throw new HandshakeException(
                HandshakeFailure.WrongPeer,
                $"the peer at {remote} is {peer.Name}, not {target.Value}"
            );
        }

        if (confirmedUser != requestedUser)
        {
            throw new HandshakeException(
                HandshakeFailure.WrongVersion,
                $"{peer.Name} did not confirm the user to act for"
            );
        }
    }

    /// <summary>Checks that the initiator expects this daemon. An empty target matches any daemon.</summary>
    private void ValidateTarget(string target)
    {
        if (target.Length > 0 && target != options.Identity.Name.ToString())
        {
            throw new HandshakeException(
                HandshakeFailure.WrongPeer,
                $"this daemon is {options.Identity.Name}, not {PrintableText.Truncate(target, MaxTextChars)}"
            );
        }
    }

    /// <summary>Returns the client that the initiator acts for, or null if the initiator acts for itself.</summary>
    private static EntityName? ParseUser(string user)
    {
        if (user.Length == 0)
        {
            return null;
        }

        if (!EntityName.TryParse(user, out EntityName name))
        {
            throw new HandshakeException(HandshakeFailure.NotAuthenticated, "invalid user name: expected client.NAME");
        }

        return name;
    }

    private HandshakeResult CompleteHandshake(Credential peer, long startTimestamp)
    {
        Reader.MaxHeader = FramePreamble.MaxHeaderBytes;
        Reader.MaxPayload = FramePreamble.MaxPayloadBytes;
        return new HandshakeResult(peer, _channel, Reader, startTimestamp);
    }

    private void ApplyHandshakeLimits()
    {
        Reader.MaxHeader = MaxHandshakeFrameBytes;
        Reader.MaxPayload = 0;
    }

    private async Task<DataPlaneMode> ReadBannerAsync(CancellationToken cancellationToken)
    {
        byte[]? banner = await Reader.ReadRawAsync(Banner.Bytes, cancellationToken).ConfigureAwait(false);
        if (banner is null)
        {
            throw new HandshakeException(
                HandshakeFailure.NotCairn,
                "the peer closed the connection before sending its banner"
            );
        }

        return Banner.Decode(banner);
    }

    /// <summary>Builds and serializes this end's Hello, with a fresh nonce.</summary>
    private ByteString CreateHello(string target, string user)
    {
        Hello hello = new()
        {
            Fsid = ByteString.CopyFrom(options.Fsid.ToByteArray(bigEndian: true)),
            Entity = options.Identity.Name.ToString(),
            Target = target,
            User = user,
            Version = Banner.ProtocolVersion,
            Mode = (uint)_mode,
            Nonce = ByteString.CopyFrom(RandomNumberGenerator.GetBytes(NonceBytes)),
        };

        // In secure mode, the peer has already received the certificate in the TLS handshake.
        if (_mode == DataPlaneMode.Crc)
        {
            hello.Certificate = ByteString.CopyFrom(options.Identity.Certificate.RawData);
        }

        return hello.ToByteString();
    }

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
        Guid? fsid = hello.Fsid.Length == FsidBytes ? new Guid(hello.Fsid.Span, bigEndian: true) : null;
        if (fsid != options.Fsid)
        {
            string peerFsid = fsid?.ToString() ?? "(malformed)";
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

    /// <summary>
    /// Verifies that the peer has a valid certificate for the name that it claims, that it holds the certificate's key,
    /// and that it is allowed to connect.
    /// </summary>
    private Credential AuthenticatePeer(
        Hello peerHello,
        ReadOnlySpan<byte> peerRole,
        ReadOnlySpan<byte> initiatorHello,
        ReadOnlySpan<byte> acceptorHello,
        ReadOnlySpan<byte> signature
    )
    {
        ValidateHello(peerHello);
        X509Certificate2 certificate = GetPeerCertificate(peerHello);
        Credential peer = VerifyCertificate(certificate, peerHello.Entity);

        // In secure mode, TLS has already proved that the peer holds the key.
        bool usesTls = _tlsCertificate is not null;
        if (!usesTls)
        {
            byte[] transcript = HandshakeTranscript.Build(peerRole, initiatorHello, acceptorHello);
            if (!EntityIdentity.VerifySignature(certificate, transcript, signature))
            {
                throw new HandshakeException(
                    HandshakeFailure.NotAuthenticated,
                    $"invalid handshake signature from {peer.Name}"
                );
            }
        }

        EnsureAuthorized(peer);
        return peer;
    }

    /// <summary>Returns the certificate's holder, and throws unless it is a valid certificate for that name.</summary>
    private Credential VerifyCertificate(X509Certificate2 certificate, string claimedName)
    {
        bool isValid = options.Identity.TryVerify(certificate, out Credential holder, out string error);
        if (isValid && holder.Name.ToString() == claimedName)
        {
            return holder;
        }

        if (error.Length > 0)
        {
            throw new HandshakeException(HandshakeFailure.NotAuthenticated, error);
        }

        throw new HandshakeException(
            HandshakeFailure.NotAuthenticated,
            $"the peer claims to be '{PrintableText.Truncate(claimedName, MaxTextChars)}', "
                + $"but its certificate was issued to {holder.Name}"
        );
    }

    private X509Certificate2 GetPeerCertificate(Hello peerHello)
    {
        if (_tlsCertificate is not null)
        {
            return _tlsCertificate;
        }

        _helloCertificate ??= LoadCertificate(peerHello.Certificate.Span);
        return _helloCertificate;
    }

    private void EnsureAuthorized(Credential peer)
    {
        string? refusalReason = options.RefusalReason(peer) ?? options.Identity.GetRefusalReason(peer);
        if (refusalReason is not null)
        {
            throw new HandshakeException(HandshakeFailure.NotAuthenticated, refusalReason);
        }
    }

    /// <summary>
    /// Signs the transcript. In secure mode the signature is empty, because TLS authenticates both ends.
    /// </summary>
    private ByteString Sign(
        ReadOnlySpan<byte> role,
        ReadOnlySpan<byte> initiatorHello,
        ReadOnlySpan<byte> acceptorHello
    )
    {
        if (_mode == DataPlaneMode.Secure)
        {
            return ByteString.Empty;
        }

        byte[] transcript = HandshakeTranscript.Build(role, initiatorHello, acceptorHello);
        return ByteString.CopyFrom(options.Identity.Sign(transcript));
    }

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

    /// <summary>Performs the TLS handshake, and switches the channel and the reader to TLS.</summary>
    private async Task StartTlsAsync(Func<SslStream, Task> authenticate)
    {
        // The channel is replaced first, so that Abort also disposes the TLS session if its handshake fails.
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

        if (channel.Tls.RemoteCertificate is not X509Certificate2 certificate)
        {
            throw new HandshakeException(HandshakeFailure.NotAuthenticated, "the peer did not present a certificate");
        }

        _tlsCertificate = certificate;
        Reader.Dispose();
        _reader = new FrameReader(_channel);
    }

    private SslClientAuthenticationOptions CreateClientTlsOptions()
    {
        SslClientAuthenticationOptions tls = PeerTls.CreateClientOptions(CreateAnyPeerValidator());
        tls.TargetHost = "";
        tls.ClientCertificateContext = options.Identity.TlsContext;
        return tls;
    }

    private SslServerAuthenticationOptions CreateServerTlsOptions() =>
        PeerTls.CreateServerOptions(options.Identity, CreateAnyPeerValidator());

    private RemoteCertificateValidationCallback CreateAnyPeerValidator() =>
        options.Identity.CreatePeerValidator(static _ => true);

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

    /// <summary>Receives the next frame, and throws unless it is a handshake frame of the expected type.</summary>
    private async Task<FrameHeader> ReceiveAsync(MessageType expected, CancellationToken cancellationToken)
    {
        (Frame Frame, PooledBuffer Payload)? received = await Reader.ReadAsync(cancellationToken).ConfigureAwait(false);
        if (received is null)
        {
            throw new HandshakeException(
                HandshakeFailure.NotCairn,
                $"the peer closed the connection instead of sending {expected}"
            );
        }

        // The header is null if the peer sent a frame that does not belong to the handshake.
        FrameHeader? header = (received.Value.Frame as HandshakeFrame)?.Header;
        if (header?.MessageCase == MessageType.Refused)
        {
            throw CreateRefusalException(header.Refused);
        }

        if (header is null || header.MessageCase != expected)
        {
            throw new HandshakeException(
                HandshakeFailure.NotCairn,
                $"unexpected frame during the handshake: expected {expected}"
            );
        }

        return header;
    }

    private HandshakeException CreateRefusalException(Refused refusal)
    {
        HandshakeFailure reason = (HandshakeFailure)refusal.Reason;
        if (!Enum.IsDefined(reason))
        {
            reason = HandshakeFailure.NotCairn;
        }

        string message = PrintableText.Truncate(refusal.Message, MaxRefusalChars);
        return new HandshakeException(reason, $"{remote} refused the connection: {message}");
    }
}
