using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using Cairn.Client;
using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Nbd.Protocol;
using Cairn.Security;
using Cairn.Volumes;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>Serves one client connection, from the handshake to the disconnect.</summary>
/// <param name="socket">The socket, which this connection owns.</param>
/// <param name="loop">The event loop that serves the socket.</param>
/// <param name="identity">The server's TLS identity, or null for a connection without TLS.</param>
/// <param name="endpoint">See <see cref="NbdPeer.Endpoint"/>.</param>
/// <param name="ticket">The connection's place within the limits, which this connection owns.</param>
internal sealed class NbdConnection(
    Socket socket,
    EventLoop loop,
    EntityIdentity? identity,
    ExportManager exportManager,
    string endpoint,
    RequestBudget budget,
    ConnectionLimiter.Ticket ticket,
    ILogger logger
)
{
    /// <summary>Each dirty bitmap needs an attachment, and a server may have only a limited number of those.</summary>
    private const int MaxDirtyBitmaps = 8;

    /// <summary>The base snapshots of the client's dirty bitmaps. They are open so that nobody removes them.</summary>
    private readonly List<Volume> _bitmapBases = [];

    private readonly string _client =
        socket.AddressFamily == AddressFamily.Unix ? "a local client" : $"{socket.RemoteEndPoint}";
    private IByteChannel _channel = new LoopChannel(socket, loop);
    private NbdPeer _peer = NbdPeer.Of(socket, endpoint);

    // These fields are set during the handshake.
    private Export? _export;
    private ClientUsage? _usage;

    /// <summary>The transmission phase, or null if the handshake has not been completed.</summary>
    private TransmissionLoop? _transmission;

    /// <summary>Breaks the connection, so that all pending sends and receives fail.</summary>
    public void Abort() => _channel.Abort();

    /// <summary>Returns when the client has disconnected or the server is shutting down.</summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        try
        {
            NegotiatedSession? session = await NegotiateAsync(ticket.HandshakeCanceled).ConfigureAwait(false);
            if (session is not null)
            {
                await ServeAsync(session.Input, session.Options, stopping).ConfigureAwait(false);
            }
        }
        catch (Exception e) when (IsConnectionError(e))
        {
            logger.ConnectionLost(_client, e.Message);
        }
        finally
        {
            // Both may wait for the monitors, and neither must delay the other.
            await Task.WhenAll(CloseAsync(stopping), CloseBitmapBasesAsync()).ConfigureAwait(false);
        }
    }

    private static bool IsConnectionError(Exception e) =>
        e
            is IOException
                or SocketException
                or ObjectDisposedException
                or AuthenticationException
                or OperationCanceledException;

    /// <summary>
    /// Releases the socket, the ticket that counts against the connection limit, and the export (volume).
    /// </summary>
    private async Task CloseAsync(CancellationToken stopping)
    {
        _channel.Dispose();
        ticket.Dispose();

        Export? export = _export;
        if (export is null)
        {
            return;
        }

        logger.ClientDisconnected(_client, export.Volume.Info.ToString());

        if (_transmission is null)
        {
            await exportManager.CloseUnusedAsync(export).ConfigureAwait(false);
            return;
        }

        // A client may come back after a shutdown of this server or a network failure. Otherwise a local connection
        // breaks only if its client has closed it or exited, but closing it must not lift a fence.
        bool mustBeRemembered = stopping.IsCancellationRequested || _peer.IsRemote || export.IsFenced;
        bool mayReconnect = mustBeRemembered && !_transmission.DisconnectedCleanly;
        if (mayReconnect)
        {
            await exportManager.Guests.InterruptAsync(export).ConfigureAwait(false);
        }
        else
        {
            await exportManager.Guests.DisconnectAsync(export).ConfigureAwait(false);
        }
    }

    /// <summary>Runs the transmission phase: serves the client's requests until the connection ends.</summary>
    private async Task ServeAsync(
        BufferedChannelReader input,
        NegotiatedOptions negotiatedOptions,
        CancellationToken stopping
    )
    {
        Export export = _export ?? throw new InvalidOperationException("the handshake has not opened an export");
        logger.ClientConnected(_client, export.Volume.Info.ToString());
        _channel.MarkEstablished();

        using CancellationTokenRegistration probing = export.Volume.ExclusiveLock.LostToken.Register(ProbeRemotePeer);

        // Each request is charged to this connection's share of the server's memory until its reply is sent.
        RequestBudget.Share budgetShare = budget.CreateShare(_usage);
        ReplySender sender = new(_channel, loop, budgetShare.Release);

        // The admit callback acquires the volume's lock before the client's first write.
        _transmission = new TransmissionLoop(
            input,
            sender,
            export,
            negotiatedOptions,
            budgetShare,
            isAuthorized: () => exportManager.Resolver.IsAuthorized(export.Volume, _peer.Caller),
            admit: export.AdmitWriterAsync,
            onFirstIoError: reason => logger.RequestFailed($"{export.Volume.Info}", reason)
        );

        // On shutdown, reading stops, but requests that were already received are completed.
        using CancellationTokenRegistration stopReading = stopping.UnsafeRegister(
            _ => ShutdownReceive(socket),
            state: null
        );
        await _transmission.RunAsync().ConfigureAwait(false);
        Invariant.Require(
            budgetShare.Requests == 0 && budgetShare.Bytes == 0,
            $"the connection of {_client} has ended without exactly one reply to each request"
        );
    }

    /// <summary>
    /// A guest that has lost the lock cannot be readmitted while it is connected. Its host has probably failed, which
    /// the default keepalive would reveal only after two hours.
    /// </summary>
    private void ProbeRemotePeer()
    {
        const int ProbeSeconds = 3;
        if (!_peer.IsRemote)
        {
            return;
        }

        try
        {
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveInterval, ProbeSeconds);
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveTime, ProbeSeconds);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // The connection has already ended.
        }
    }

    /// <summary>Runs the handshake, and does the I/O that its steps ask for.</summary>
    /// <returns>The outcome, or null if the connection has to end without a transmission phase.</returns>
    private async Task<NegotiatedSession?> NegotiateAsync(CancellationToken cancellationToken)
    {
        BufferedChannelReader input = new(_channel);
        NbdHandshake handshake = new(requiresTls: identity is not null);
        await _channel.SendAsync(NbdHandshake.Greeting, cancellationToken).ConfigureAwait(false);

        while (true)
        {
            ReadOnlyMemory<byte>? bytes = await input
                .ReadAsync(handshake.BytesNeeded, cancellationToken)
                .ConfigureAwait(false);
            if (bytes is null)
            {
                return null;
            }

            HandshakeStep step = await ProcessAndReplyAsync(handshake, bytes.Value, cancellationToken)
                .ConfigureAwait(false);
            switch (step)
            {
                case StartTransmissionStep start:
                    return new NegotiatedSession(start.NegotiatedOptions, input);
                case DisconnectStep:
                    return null;
                case StartTlsStep:
                    // Plaintext that was sent early must not be treated as having been sent over TLS.
                    if (!input.IsEmpty)
                    {
                        return null;
                    }

                    await StartTlsAsync(cancellationToken).ConfigureAwait(false);
                    input = new BufferedChannelReader(_channel);
                    handshake.OnTlsStarted();
                    break;
            }
        }
    }

    /// <summary>
    /// Passes bytes to the handshake, does the lookups that they need, and sends the reply, if there is one.
    /// </summary>
    /// <returns>The step whose reply has been sent.</returns>
    private async Task<HandshakeStep> ProcessAndReplyAsync(
        NbdHandshake handshake,
        ReadOnlyMemory<byte> bytes,
        CancellationToken cancellationToken
    )
    {
        HandshakeStep step = handshake.Process(bytes.Span);
        while (step is FindExportStep or ListExportsStep)
        {
            step = await HandleLookupAsync(handshake, step, cancellationToken).ConfigureAwait(false);
        }

        // The connection must be admitted before the client learns that the export is open.
        if (step is StartTransmissionStep)
        {
            _usage = await ticket.AdmitAsync().ConfigureAwait(false);
        }

        if (!step.Reply.IsEmpty)
        {
            await _channel.SendAsync(step.Reply, cancellationToken).ConfigureAwait(false);
        }

        return step;
    }

    /// <summary>
    /// Does the lookup that the handshake has asked for, which is to find one export or to list all of them, and passes
    /// the result or the error back to it.
    /// </summary>
    private async Task<HandshakeStep> HandleLookupAsync(
        NbdHandshake handshake,
        HandshakeStep lookup,
        CancellationToken cancellationToken
    )
    {
        try
        {
            if (lookup is FindExportStep find)
            {
                ExportInfo info = await FindExportAsync(find, cancellationToken).ConfigureAwait(false);
                return handshake.OnExportFound(info);
            }

            // A listing can be long, so each page is sent as soon as it has been fetched.
            await foreach (
                string[] page in exportManager.Resolver.ListAsync(_peer.Caller, cancellationToken).ConfigureAwait(false)
            )
            {
                HandshakeStep part = handshake.OnExportsListed(page, isLast: false);
                await _channel.SendAsync(part.Reply, cancellationToken).ConfigureAwait(false);
            }

            return handshake.OnExportsListed([], isLast: true);
        }
        catch (Exception e) when (e is ExportException or CairnException)
        {
            ticket.LogRejection(e.Message);
            return handshake.Reject(GetReplyType(e), e.Message);
        }
    }

    private static OptionReplyType GetReplyType(Exception error) =>
        error switch
        {
            ExportException refusal => refusal.Reply,
            VolumeNotFoundException or PoolNotFoundException => OptionReplyType.Unknown,
            _ => OptionReplyType.Policy,
        };

    /// <summary>Describes an export. It is also opened if the client wants to use it.</summary>
    private Task<ExportInfo> FindExportAsync(FindExportStep find, CancellationToken cancellationToken)
    {
        if (find.IsForTransmission)
        {
            return OpenAsync(find, cancellationToken);
        }

        return exportManager.GetExportInfoAsync(find.Name, _peer, find.IncludeSnapshots, cancellationToken);
    }

    private async Task<ExportInfo> OpenAsync(FindExportStep find, CancellationToken cancellationToken)
    {
        if (find.DirtyBitmaps.Length > MaxDirtyBitmaps)
        {
            throw new ExportException(
                OptionReplyType.TooBig,
                $"{find.DirtyBitmaps.Length} dirty bitmaps are selected, but the limit is {MaxDirtyBitmaps}"
            );
        }

        await CloseUnusedExportAsync().ConfigureAwait(false);
        _export = await exportManager.OpenAsync(find.Name, _peer, cancellationToken).ConfigureAwait(false);
        try
        {
            foreach (DirtyBitmapContext bitmap in find.DirtyBitmaps)
            {
                await OpenBitmapBaseAsync(_export.Volume.Info, bitmap, cancellationToken).ConfigureAwait(false);
            }
        }
        catch (CairnException)
        {
            // The client may stay connected after the refusal.
            await CloseUnusedExportAsync().ConfigureAwait(false);
            throw;
        }

        return ExportManager.Describe(_export);
    }

    private async Task OpenBitmapBaseAsync(VolumeInfo volume, DirtyBitmapContext bitmap, CancellationToken token)
    {
        VolumePool pool = exportManager.Resolver.GetPoolOf(volume);
        Volume snapshot = await pool.Snapshots.OpenAsync(volume, $"{bitmap.Since}", token).ConfigureAwait(false);
        _bitmapBases.Add(snapshot);
    }

    private async Task CloseUnusedExportAsync()
    {
        Export? unused = _export;
        if (unused is null)
        {
            return;
        }

        _export = null;
        await exportManager.CloseUnusedAsync(unused).ConfigureAwait(false);
        await CloseBitmapBasesAsync().ConfigureAwait(false);
    }

    private Task CloseBitmapBasesAsync()
    {
        List<Task> closing = _bitmapBases.ConvertAll(static snapshot => snapshot.DisposeAsync().AsTask());
        _bitmapBases.Clear();
        return Task.WhenAll(closing);
    }

    /// <summary>Switches the connection to TLS, and records the identity in the client's certificate.</summary>
    private async Task StartTlsAsync(CancellationToken cancellationToken)
    {
        EntityIdentity server = identity ?? throw new InvalidOperationException("this connection does not offer TLS");
        TlsChannel channel = new(_channel);
        _channel = channel;

        // The validation callback stores the client's identity here during the TLS handshake.
        Credential peer = default;
        bool RecordAndCheckPeer(Credential presented)
        {
            peer = presented;

            // A daemon's certificate would grant access to all volumes, and no daemon needs that.
            return presented.Name.Type == EntityType.Client;
        }

        SslServerAuthenticationOptions options = PeerTls.CreateServerOptions(
            server,
            server.CreatePeerValidator(RecordAndCheckPeer)
        );
        await channel.Tls.AuthenticateAsServerAsync(options, cancellationToken).ConfigureAwait(false);

        _peer = _peer with { Caller = new ClientPermissions(peer.Name.ToString(), peer.Generation, peer.KeyId) };
        ticket.SetAuthenticated(PeerName.Of(peer));
    }

    /// <summary>Shuts down receiving. Replies can still be sent.</summary>
    public static void ShutdownReceive(Socket socket)
    {
        try
        {
            socket.Shutdown(SocketShutdown.Receive);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // The client has already disconnected.
        }
    }

    /// <summary>The outcome of a successful handshake.</summary>
    /// <param name="Input">The reader, which may already have buffered the first requests.</param>
    private sealed record NegotiatedSession(NegotiatedOptions Options, BufferedChannelReader Input);
}
