using System.Net;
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
/// <param name="loop">The event loop that serves both the socket and the cluster's replies.</param>
/// <param name="identity">The server's TLS identity, or null for a connection without TLS.</param>
/// <param name="reconnects">The registry of a Unix socket, or null for TCP.</param>
/// <param name="ticket">The connection's place within the limits, which this connection owns.</param>
internal sealed class NbdConnection(
    Socket socket,
    EventLoop loop,
    EntityIdentity? identity,
    ExportManager exportManager,
    ReconnectRegistry? reconnects,
    RequestBudget budget,
    ConnectionLimiter.Ticket ticket,
    ILogger logger
)
{
    private readonly string _client =
        socket.AddressFamily == AddressFamily.Unix ? "a local client" : $"{socket.RemoteEndPoint}";
    private readonly bool _isLocal =
        socket.RemoteEndPoint is not IPEndPoint remote || IPAddress.IsLoopback(remote.Address);
    private IByteChannel _channel = new LoopChannel(socket, loop);

    /// <summary>The authenticated client, or null for a connection without TLS.</summary>
    private ClientPermissions? _caller;

    // These fields are set during the handshake. Only an identified local process has a binding.
    private Export? _export;
    private string _exportName = "";
    private ExportBinding? _binding;
    private ClientUsage? _usage;

    /// <summary>
    /// Whether the connection ended without the client requesting it, so that the client may reconnect and resume.
    /// </summary>
    private bool _mayReconnect;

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
            await CloseAsync(stopping).ConfigureAwait(false);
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
        // A file lists the local clients, so that a restarted server can resume them. During shutdown it is left alone,
        // because the next server may already be using it.
        if (!stopping.IsCancellationRequested)
        {
            RecordDisconnect();
        }

        _channel.Dispose();
        ticket.Dispose();

        Export? export = _export;
        if (export is null)
        {
            return;
        }

        logger.ClientDisconnected(_client, export.Volume.Info.ToString());

        // Closing the export would release its lock, and a strict lock must exclude other writers during a restart.
        if (!MustStayOpenForNextServer(export, stopping))
        {
            await exportManager.CloseAsync(export, _mayReconnect).ConfigureAwait(false);
        }
    }

    /// <summary>Records that a local client has disconnected, and whether it may reconnect.</summary>
    private void RecordDisconnect()
    {
        if (reconnects is not null && _binding is not null)
        {
            reconnects.Remove(_binding, _mayReconnect);
        }
    }

    /// <summary>
    /// Closing an export releases its lock. A strict lock must keep other writers out while the server restarts, so its
    /// export is left open, and the next server takes the lock over as it would after a crash.
    /// </summary>
    private bool MustStayOpenForNextServer(Export export, CancellationToken stopping)
    {
        bool isInterruptedByShutdown = _mayReconnect && stopping.IsCancellationRequested;
        return isInterruptedByShutdown && export.Volume.Info.HasStrictLock;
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

        // Each request is charged to this connection's share of the server's memory until its reply is sent.
        RequestBudget.Share budgetShare = budget.CreateShare(_usage);
        ReplySender sender = new(_channel, loop, budgetShare.Release);

        // If the volume's lock is lost, the client becomes displaced: its cache may be stale, so it may not write
        // again.
        VolumeClient client = RegisterVolumeClient(export.Volume);
        using CancellationTokenRegistration displaceOnLockLoss = export.Volume.ExclusiveLock.LostToken.Register(() =>
            client.AdvanceRole(ClientRole.Displaced)
        );

        // The admit callback acquires the volume's lock before the client's first write.
        TransmissionLoop transmission = new(
            input,
            sender,
            export,
            negotiatedOptions,
            budgetShare,
            isAuthorized: () => exportManager.IsAuthorized(export.Volume, _caller),
            admit: () => exportManager.WriterAdmissionPolicy.AdmitAsync(client),
            onLockLost: OnLockLostAsync,
            onFirstIoError: reason => logger.RequestFailed($"{export.Volume.Info}", reason)
        );

        // On shutdown, reading stops, but requests that were already received are completed.
        using CancellationTokenRegistration stopReading = stopping.UnsafeRegister(
            _ => ShutdownReceive(socket),
            state: null
        );
        try
        {
            await transmission.RunAsync().ConfigureAwait(false);
            Invariant.Require(
                budgetShare.Requests == 0 && budgetShare.Bytes == 0,
                $"the connection of {_client} has ended without exactly one reply to each request"
            );
        }
        finally
        {
            exportManager.WriterAdmissionPolicy.Unregister(client, transmission.DisconnectedCleanly);
            RecordWhetherClientMayReconnect(transmission.DisconnectedCleanly, stopping);
        }
    }

    /// <summary>Records that the client may reconnect, if its connection was interrupted.</summary>
    private void RecordWhetherClientMayReconnect(bool disconnectedCleanly, CancellationToken stopping)
    {
        // A client may come back after a shutdown of this server or a network failure. Otherwise a local
        // connection breaks only if its client has closed it or exited.
        bool wasInterrupted = !disconnectedCleanly && (stopping.IsCancellationRequested || !_isLocal);
        if (wasInterrupted)
        {
            _mayReconnect = true;
        }
    }

    /// <summary>
    /// Registers this connection as a user of a volume. Connections count as one writer if they come from the same
    /// local process or, over TCP, from the same address with the same client name.
    /// </summary>
    private VolumeClient RegisterVolumeClient(Volume volume)
    {
        string peer = socket.RemoteEndPoint is IPEndPoint remote
            ? $"{_caller?.Entity} {remote.Address}"
            : PeerName.OfProcess(ClientProcess.GetCredentials(socket).Process);
        VolumeClient client = exportManager.WriterAdmissionPolicy.Register(
            volume,
            findStartTime: () => ClientProcess.FindStartTime(socket),
            peer
        );
        client.Record = _binding is null ? null : (reconnects!, _binding);
        return client;
    }

    /// <summary>
    /// Disconnects a client that wrote to a volume that another process has taken over. An idle client is left
    /// connected, because a virtual machine that has migrated to another host may migrate back. So is one whose handle
    /// is invalid: it gets errors until it disconnects.
    /// </summary>
    private async Task OnLockLostAsync(string reason)
    {
        await _export!.TryRefreshAsync().ConfigureAwait(false);
        if (_export.Volume.Handle?.Error is null)
        {
            _mayReconnect = true;
            logger.WriteRejected(_export.Volume.Info.ToString(), reason);
            ShutdownReceive(socket);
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

        // The connection must be admitted and recorded before the client learns that the export is open.
        if (step is StartTransmissionStep)
        {
            _usage = await ticket.AdmitAsync().ConfigureAwait(false);
            RecordLocalProcess();
        }

        if (!step.Reply.IsEmpty)
        {
            await _channel.SendAsync(step.Reply, cancellationToken).ConfigureAwait(false);
        }

        return step;
    }

    /// <summary>
    /// Adds this connection to the registry, if its client is a local process that can be identified.
    /// </summary>
    private void RecordLocalProcess()
    {
        if (FindProcess() is not ProcessIdentity process)
        {
            return;
        }

        uint peerSocket = UnixSocketDiagnostics.FindPeer(socket.SafeHandle);

        // A process that is older than this server may have written through an earlier one.
        ClientRole role = process.StartTime > ClientProcess.OwnStartTime ? ClientRole.Reader : ClientRole.Unknown;
        _binding = _export!.Bind(process, _exportName) with { Socket = peerSocket, Role = role };
        reconnects!.Add(_binding);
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
            await foreach (string[] page in exportManager.ListAsync(_caller, cancellationToken).ConfigureAwait(false))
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
            return OpenAsync(find.Name, cancellationToken);
        }

        ExportBinding? resumed = FindInterrupted(find.Name);
        return exportManager.GetExportInfoAsync(find.Name, _caller, find.IncludeSnapshots, resumed, cancellationToken);
    }

    private async Task<ExportInfo> OpenAsync(string name, CancellationToken cancellationToken)
    {
        if (_export is { } previous)
        {
            _export = null;
            await exportManager.CloseAsync(previous).ConfigureAwait(false);
        }

        ExportBinding? resumed = FindInterrupted(name);
        _export = await exportManager
            .OpenAsync(name, _caller, IsNewProcess, resumed, cancellationToken)
            .ConfigureAwait(false);
        _exportName = name;
        return _export.Info;
    }

    /// <returns>The client's process, or null if it uses TCP or cannot be identified.</returns>
    private ProcessIdentity? FindProcess() =>
        reconnects is null ? null : ClientProcess.Identify(ClientProcess.GetCredentials(socket).Process);

    /// <returns>What the client had open under this name, or null if it is not known to be reconnecting.</returns>
    private ExportBinding? FindInterrupted(string name)
    {
        ProcessIdentity? process = FindProcess();
        return process is null ? null : reconnects!.FindInterrupted(process.Value, name);
    }

    /// <summary>Whether the client's process is known to have started after this server.</summary>
    private bool IsNewProcess() => ClientProcess.FindStartTime(socket) > ClientProcess.OwnStartTime;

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

        SslServerAuthenticationOptions options = new()
        {
            ServerCertificateContext = server.TlsContext,
            ClientCertificateRequired = true,
            EnabledSslProtocols = SslProtocols.Tls13,
            RemoteCertificateValidationCallback = server.CreatePeerValidator(RecordAndCheckPeer),
        };
        await channel.Tls.AuthenticateAsServerAsync(options, cancellationToken).ConfigureAwait(false);

        _caller = new ClientPermissions(peer.Name.ToString(), peer.Generation, peer.KeyId);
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
