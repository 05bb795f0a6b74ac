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
        socket.RemoteEndPoint is not IPEndPoint { Address: var address } || IPAddress.IsLoopback(address);
    private IByteChannel _channel = new LoopChannel(socket, loop);
    private ClientPermissions? _caller;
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
            if (
                await NegotiateAsync(ticket.HandshakeCanceled).ConfigureAwait(false) is
                (var negotiatedOptions, { } input)
            )
            {
                await ServeAsync(input, negotiatedOptions, stopping).ConfigureAwait(false);
            }
        }
        catch (Exception e)
            when (e
                    is IOException
                        or SocketException
                        or ObjectDisposedException
                        or AuthenticationException
                        or OperationCanceledException
            )
        {
            logger.ConnectionLost(_client, e.Message);
        }
        finally
        {
            // During a shutdown, the file may already belong to the next server.
            if (_binding is not null && !stopping.IsCancellationRequested)
            {
                reconnects!.Remove(_binding, _mayReconnect);
            }

            _channel.Dispose();
            ticket.Dispose();
            if (_export is { } export)
            {
                logger.ClientDisconnected(_client, export.Volume.Info.ToString());

                // A strict lock is not released for a restart of the server. The next server takes it over, as after a
                // crash.
                bool keepsLock = _mayReconnect && stopping.IsCancellationRequested && export.Volume.Info.HasStrictLock;
                await (keepsLock ? Task.CompletedTask : exportManager.CloseAsync(export, _mayReconnect)).ConfigureAwait(
                    false
                );
            }
        }
    }

    private async Task ServeAsync(
        BufferedChannelReader input,
        NegotiatedOptions negotiatedOptions,
        CancellationToken stopping
    )
    {
        Export export = _export!;
        logger.ClientConnected(_client, export.Volume.Info.ToString());
        _channel.MarkEstablished();
        RequestBudget.Share share = budget.CreateShare(_usage);
        ReplySender sender = new(_channel, loop, share.Release);
        string peer = socket.RemoteEndPoint is IPEndPoint remote
            ? $"{_caller?.Entity} {remote.Address}"
            : PeerName.OfProcess(ClientProcess.GetCredentials(socket).Process);
        VolumeClient client = exportManager.WriterAdmissionPolicy.Register(
            export.Volume,
            () => ClientProcess.FindStartTime(socket),
            peer
        );
        client.Record = _binding is null ? null : (reconnects!, _binding);
        using CancellationTokenRegistration watch = export.Volume.ExclusiveLock.LostToken.Register(() =>
            client.AdvanceRole(ClientRole.Displaced)
        );
        TransmissionLoop transmission = new(
            input,
            sender,
            export,
            negotiatedOptions,
            share,
            () => exportManager.IsAuthorized(export.Volume, _caller),
            () => exportManager.WriterAdmissionPolicy.AdmitAsync(client),
            OnLockLostAsync,
            reason => logger.RequestFailed($"{export.Volume.Info}", reason)
        );
        // On shutdown, reading stops, but requests that were already received are completed.
        using (stopping.UnsafeRegister(static s => ShutdownReceive((Socket)s!), socket))
        {
            try
            {
                await transmission.RunAsync().ConfigureAwait(false);
            }
            finally
            {
                exportManager.WriterAdmissionPolicy.Unregister(client, transmission.DisconnectedCleanly);
                // A local connection breaks only if one end closes it or exits.
                _mayReconnect |= !transmission.DisconnectedCleanly && (stopping.IsCancellationRequested || !_isLocal);
            }
        }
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

    /// <returns>The negotiated options and the reader, or null if the client disconnected.</returns>
    private async Task<(NegotiatedOptions Terms, BufferedChannelReader Input)?> NegotiateAsync(
        CancellationToken cancellationToken
    )
    {
        BufferedChannelReader input = new(_channel);
        NbdHandshake nbdHandshake = new(requiresTls: identity is not null);
        await _channel.SendAsync(NbdHandshake.Greeting, cancellationToken).ConfigureAwait(false);
        while (await input.ReadAsync(nbdHandshake.BytesNeeded, cancellationToken).ConfigureAwait(false) is { } bytes)
        {
            HandshakeStep step = nbdHandshake.Process(bytes.Span);
            while (step is FindExportStep or ListExportsStep)
            {
                step = await HandleLookupAsync(nbdHandshake, step, cancellationToken).ConfigureAwait(false);
            }

            if (step is StartTransmissionStep)
            {
                _usage = await ticket.AdmitAsync().ConfigureAwait(false);
                if (FindProcess() is { } process)
                {
                    uint peer = UnixSocketDiagnostics.FindPeer(socket.SafeHandle);
                    ClientRole role =
                        process.StartTime > ClientProcess.OwnStartTime ? ClientRole.Reader : ClientRole.Unknown;
                    reconnects!.Add(_binding = _export!.Bind(process, _exportName) with { Socket = peer, Role = role });
                }
            }

            if (!step.Reply.IsEmpty)
            {
                await _channel.SendAsync(step.Reply, cancellationToken).ConfigureAwait(false);
            }

            switch (step)
            {
                case StartTransmissionStep startTransmissionStep:
                    return (startTransmissionStep.NegotiatedOptions, input);
                case DisconnectStep:
                    return null;
                case StartTlsStep when input.IsEmpty: // Plaintext that was sent early must not be treated as having been sent over TLS.
                    await StartTlsAsync(cancellationToken).ConfigureAwait(false);
                    input = new BufferedChannelReader(_channel);
                    nbdHandshake.OnTlsStarted();
                    break;
                case StartTlsStep:
                    return null;
            }
        }

        return null;
    }

    private async Task<HandshakeStep> HandleLookupAsync(
        NbdHandshake nbdHandshake,
        HandshakeStep lookup,
        CancellationToken cancellationToken
    )
    {
        try
        {
            switch (lookup)
            {
                case FindExportStep { IsForTransmission: true } use:
                    return nbdHandshake.OnExportFound(
                        await OpenAsync(use.Name, cancellationToken).ConfigureAwait(false)
                    );
                case FindExportStep find:
                    return nbdHandshake.OnExportFound(
                        await exportManager
                            .GetExportInfoAsync(
                                find.Name,
                                _caller,
                                find.IncludeSnapshots,
                                FindInterrupted(find.Name),
                                cancellationToken
                            )
                            .ConfigureAwait(false)
                    );
                default:
                    await foreach (
                        string[] page in exportManager.ListAsync(_caller, cancellationToken).ConfigureAwait(false)
                    )
                    {
                        HandshakeStep part = nbdHandshake.OnExportsListed(page, isLast: false);
                        await _channel.SendAsync(part.Reply, cancellationToken).ConfigureAwait(false);
                    }

                    return nbdHandshake.OnExportsListed([]);
            }
        }
        catch (Exception e) when (e is ExportException or CairnException)
        {
            ticket.LogRejection(e.Message);
            return nbdHandshake.Reject(
                (e as ExportException)?.Reply
                    ?? (
                        e is VolumeNotFoundException or PoolNotFoundException
                            ? OptionReplyType.Unknown
                            : OptionReplyType.Policy
                    ),
                e.Message
            );
        }
    }

    private async Task<ExportInfo> OpenAsync(string name, CancellationToken cancellationToken)
    {
        if (_export is { } previous)
        {
            _export = null;
            await exportManager.CloseAsync(previous).ConfigureAwait(false);
        }

        _export = await exportManager
            .OpenAsync(name, _caller, IsNewProcess, FindInterrupted(name), cancellationToken)
            .ConfigureAwait(false);
        _exportName = name;
        return _export.Info;
    }

    private ProcessIdentity? FindProcess() =>
        reconnects is null ? null : ClientProcess.Identify(ClientProcess.GetCredentials(socket).Process);

    private ExportBinding? FindInterrupted(string name) =>
        FindProcess() is { } process ? reconnects!.FindInterrupted(process, name) : null;

    private bool IsNewProcess() => ClientProcess.FindStartTime(socket) > ClientProcess.OwnStartTime;

    private async Task StartTlsAsync(CancellationToken cancellationToken)
    {
        TlsChannel channel = new(_channel);
        _channel = channel;
        Credential peer = default;
        await channel
            .Tls.AuthenticateAsServerAsync(
                new SslServerAuthenticationOptions
                {
                    ServerCertificateContext = identity!.TlsContext,
                    ClientCertificateRequired = true,
                    EnabledSslProtocols = SslProtocols.Tls13,
                    RemoteCertificateValidationCallback = identity.CreatePeerValidator(holder =>
                    {
                        // A daemon's certificate would grant access to all volumes, and no daemon needs that.
                        peer = holder;
                        return holder.Name.Type == EntityType.Client;
                    }),
                },
                cancellationToken
            )
            .ConfigureAwait(false);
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
}
