using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using Cairn.Client;
using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Messaging;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Nbd.Protocol;
using Cairn.Security;
using Cairn.Volumes;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>One client's connection, from its first byte to its last.</summary>
/// <param name="socket">The socket, which this connection owns.</param>
/// <param name="loop">The event loop that waits for the socket, and for the cluster's answers too.</param>
/// <param name="identity">Our TLS identity, or null for a connection without TLS.</param>
internal sealed class NbdConnection(
    Socket socket, EventLoop loop, EntityIdentity? identity, Exports exports, RequestBudget budget, TimeProvider time, ILogger logger)
{
    /// <summary>This is long because the client may be an interactive shell.</summary>
    private static readonly TimeSpan s_handshakeMax = TimeSpan.FromMinutes(5);

    private readonly string _client = socket.AddressFamily == AddressFamily.Unix ? "a local client" : $"{socket.RemoteEndPoint}";
    private readonly bool _isLocal = socket.RemoteEndPoint is not IPEndPoint { Address: var address } || IPAddress.IsLoopback(address);
    private IByteChannel _channel = identity is null ? new LoopChannel(socket, loop) : new SocketChannel(socket);
    private ClientRights? _by;
    private Export? _export;

    /// <summary>Whether the connection ended without the client's doing, so that it may come back and continue.</summary>
    private bool _mayReturn;

    /// <summary>Returns when the client has left, or the server is to stop.</summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        try
        {
            ClientInput input = new(_channel);
            if (await ShakeHandsAsync(stopping).ConfigureAwait(false) is (var terms, { } rest))
            {
                input = rest;
                await ServeAsync(input, terms, stopping).ConfigureAwait(false);
            }
        }
        catch (Exception e) when (e is IOException or SocketException or ObjectDisposedException
            or AuthenticationException or OperationCanceledException)
        {
            logger.ClientBroke(_client, e.Message);
        }
        finally
        {
            _channel.Dispose();
            if (_export is { } export)
            {
                logger.ClientLeft(_client, export.Volume.Info.ToString());
                await exports.CloseAsync(export, _mayReturn).ConfigureAwait(false);
            }
        }
    }

    private async Task ServeAsync(ClientInput input, Terms terms, CancellationToken stopping)
    {
        Export export = _export!;
        logger.ClientCame(_client, export.Volume.Info.ToString());
        (_channel as LoopChannel)?.Establish();
        RequestBudget.Share share = budget.NewShare();
        ReplySender sender = new(_channel, identity is null ? loop : null, share.Return);
        VolumeClient client = exports.Comebacks.Enter(export.Volume, () => ClientProcess.FindStart(socket));
        TransmissionLoop transmission = new(
            input,
            sender,
            export,
            terms,
            share,
            () => exports.MayUse(export.Volume.Info, _by),
            () => exports.Comebacks.AdmitAsync(client),
            OnTaken);
        // On stopping, reading ends, but the requests received by then are answered.
        using (stopping.UnsafeRegister(static s => EndReading((Socket)s!), socket))
        {
            try
            {
                await transmission.RunAsync().ConfigureAwait(false);
            }
            finally
            {
                exports.Comebacks.Leave(client, transmission.HasTakenLeave);
                // On this machine a connection breaks only if one of the two ends it, or is gone.
                _mayReturn |= !transmission.HasTakenLeave && (stopping.IsCancellationRequested || !_isLocal);
            }
        }
    }

    /// <summary>
    /// Disconnects a client that wrote to a volume which another process has taken. An idle client is left alone, because a virtual machine
    /// that has moved to another host may come back.
    /// </summary>
    private void OnTaken(string reason)
    {
        _mayReturn = true;
        logger.VolumeLost(_export!.Volume.Info.ToString(), reason);
        EndReading(socket);
    }

    /// <returns>Null: the client has left.</returns>
    private async Task<(Terms Terms, ClientInput Input)?> ShakeHandsAsync(CancellationToken stopping)
    {
        using TimeoutSource limit = new(s_handshakeMax, time, stopping);
        ClientInput input = new(_channel);
        Handshake handshake = new(needsTls: identity is not null);
        await _channel.SendAsync(Handshake.Greeting, limit.Token).ConfigureAwait(false);
        while (await input.ReadAsync(handshake.Wanted, limit.Token).ConfigureAwait(false) is { } bytes)
        {
            HandshakeStep step = handshake.Take(bytes.Span);
            while (step is FindExport or ListExports)
            {
                step = await AnswerAsync(handshake, step, limit.Token).ConfigureAwait(false);
            }

            if (!step.Reply.IsEmpty)
            {
                await _channel.SendAsync(step.Reply, limit.Token).ConfigureAwait(false);
            }

            switch (step)
            {
                case Transmit transmit:
                    return (transmit.Terms, input);
                case HangUp:
                    return null;
                case UpgradeToTls when input.IsEmpty: // Plaintext sent ahead must not count as sent over TLS.
                    await StartTlsAsync(limit.Token).ConfigureAwait(false);
                    input = new ClientInput(_channel);
                    handshake.TlsStarted();
                    break;
                case UpgradeToTls:
                    return null;
            }
        }

        return null;
    }

    private async Task<HandshakeStep> AnswerAsync(Handshake handshake, HandshakeStep question, CancellationToken cancellationToken)
    {
        try
        {
            switch (question)
            {
                case FindExport { IsToUse: true } use:
                    if (_export is { } before)
                    {
                        _export = null;
                        await exports.CloseAsync(before).ConfigureAwait(false);
                    }

                    _export = await exports.OpenAsync(use.Name, _by, cancellationToken).ConfigureAwait(false);
                    return handshake.Found(_export.Info);
                case FindExport find:
                    return handshake.Found(
                        await exports.DescribeAsync(find.Name, _by, find.HasToTellSnapshots, cancellationToken).ConfigureAwait(false));
                default:
                    return handshake.Listed(await exports.ListAsync(_by, cancellationToken).ConfigureAwait(false));
            }
        }
        catch (Exception e) when (e is ExportException or VolumeException or CairnException)
        {
            logger.ClientRefused(_client, e.Message);
            return handshake.Refuse(
                (e as ExportException)?.Reply
                    ?? (e is VolumeNotFoundException or PoolNotFoundException ? OptionReply.Unknown : OptionReply.Policy),
                e.Message);
        }
    }

    private async Task StartTlsAsync(CancellationToken cancellationToken)
    {
        SslStream stream = new(new NetworkStream(socket));
        Credential peer = default;
        await stream.AuthenticateAsServerAsync(
            new SslServerAuthenticationOptions
            {
                ServerCertificateContext = identity!.TlsContext,
                ClientCertificateRequired = true,
                EnabledSslProtocols = SslProtocols.Tls13,
                RemoteCertificateValidationCallback = identity.ValidatePeer(holder =>
                {
                    // A daemon's certificate would open all volumes, and no daemon needs one.
                    peer = holder;
                    return holder.Name.Type == EntityType.Client;
                }),
            },
            cancellationToken).ConfigureAwait(false);
        _channel = new TlsChannel(socket, stream);
        _by = new ClientRights(peer.Name.ToString(), peer.Generation);
    }

    /// <summary>Shuts down receiving. Answers can still be sent.</summary>
    public static void EndReading(Socket socket)
    {
        try
        {
            socket.Shutdown(SocketShutdown.Receive);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // It has left already.
        }
    }
}
