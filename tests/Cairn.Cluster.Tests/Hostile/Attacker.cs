using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Handshake;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Messaging.Tests.DataPlane;
using Cairn.Messaging.Wire;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;
using static Cairn.Cluster.Tests.Hostile.AttackLoop;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>A hostile client that attacks one OSD and one monitor. Each attack runs until it is canceled.</summary>
/// <param name="large">An object of 4 MiB, in a pool with one PG. Its primary OSD is attacked.</param>
/// <param name="connectionCount">The number of connections opened by the attacks that use many.</param>
internal sealed class Attacker(CairnConfig config, OsdMap map, ObjectId large, HostPort monitor, int connectionCount)
    : IDisposable
{
    private readonly EntityIdentity _identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
    private readonly HostPort _data = HostPort.Parse(GetPrimary(map, large).DataAddress);
    private readonly HostPort _objects = HostPort.Parse(GetPrimary(map, large).AdminAddress);

    // Handshakes are CPU-intensive. With too many in parallel, most would time out and occupy nothing.
    // Each daemon has its own limit, so that one that delays the attacker does not protect the other.
    private readonly SemaphoreSlim _connectingToOsd = new(8);
    private readonly SemaphoreSlim _connectingToMonitor = new(8);

    public IEnumerable<(string Name, Func<CancellationToken, Task> Run)> Attacks =>
        [
            ("silent connections", OpenSilentConnectionsAsync),
            ("idle connections", OpenIdleConnectionsAsync),
            ("incomplete requests", SendIncompleteRequestsAsync),
            ("incomplete payloads", SendIncompletePayloadsAsync),
            ("incomplete calls", SendIncompleteCallsAsync),
            ("unread replies", LeaveRepliesUnreadAsync),
            ("future epochs", SendFutureEpochsAsync),
            ("unread rejections", LeaveRejectionsUnreadAsync),
            ("expensive reads", SendExpensiveReadsAsync),
            ("many small reads", SendSmallReadsAsync),
            ("many calls", SendManyCallsAsync),
        ];

    public void Dispose()
    {
        _identity.Dispose();
        _connectingToOsd.Dispose();
        _connectingToMonitor.Dispose();
    }

    /// <summary>Occupies connections, calls and memory, with little work on either side.</summary>
    public Task HoldResourcesAsync(CancellationToken stop) =>
        Task.WhenAll(
            OpenIdleConnectionsAsync(stop),
            SendIncompleteRequestsAsync(stop),
            SendIncompletePayloadsAsync(stop),
            SendIncompleteCallsAsync(stop),
            LeaveRepliesUnreadAsync(stop)
        );

    private Task OpenSilentConnectionsAsync(CancellationToken stop)
    {
        return Task.WhenAll(OpenAt(_data), OpenAt(_objects), OpenAt(monitor));

        Task OpenAt(HostPort address) =>
            RunConcurrentlyAsync(connectionCount, token => OpenSilentConnectionAsync(address, token), stop);
    }

    public Task OpenIdleConnectionsAsync(CancellationToken stop)
    {
        Task toOsd = RunConcurrentlyAsync(connectionCount, token => SendWithoutReadingAsync(null, token), stop);
        Task toMonitor = RunConcurrentlyAsync(connectionCount, SubscribeAsync, stop);
        return Task.WhenAll(toOsd, toMonitor);
    }

    private Task SendIncompleteRequestsAsync(CancellationToken stop)
    {
        // The frames are built once, because the attacker must not take the CPU from the tenant by itself.
        byte[] withoutPayload = CreateIncompleteFrame(header: 2, payload: 90 << 20, sent: 2);
        byte[] withoutEndOfHeader = CreateIncompleteFrame(header: 15 << 20, payload: 0, sent: 14 << 20);
        return Task.WhenAll(
            RunConcurrentlyAsync(16, token => SendWithoutReadingAsync(withoutPayload, token), stop),
            RunConcurrentlyAsync(32, token => SendWithoutReadingAsync(withoutEndOfHeader, token), stop)
        );
    }

    /// <summary>Sends all but the last byte of large payloads, which the OSD would have to keep.</summary>
    private Task SendIncompletePayloadsAsync(CancellationToken stop)
    {
        const int HeaderBytes = 2;
        const int PayloadBytes = 32 << 20;
        byte[] frame = new byte[FramePreamble.Bytes + HeaderBytes + PayloadBytes - 1];
        FramePreamble.Write(frame, new byte[HeaderBytes], PayloadBytes, payloadCrc: 0);
        return RunConcurrentlyAsync(24, token => SendWithoutReadingAsync(frame, token), stop);
    }

    private Task SendIncompleteCallsAsync(CancellationToken stop)
    {
        Task toMonitor = SendIncompleteCallsAsync(monitor, "cairn.monitor.MonitorService/Status", stop);
        Task toOsd = SendIncompleteCallsAsync(_objects, $"{ObjectService.Descriptor.FullName}/Operate", stop);
        return Task.WhenAll(toMonitor, toOsd);
    }

    private Task LeaveRepliesUnreadAsync(CancellationToken stop)
    {
        byte[] request = CreateRequestFrame(large.Name, steps: 30, new ReadOp(0, 0));
        byte[] pipeline = [.. Enumerable.Repeat(request, 12).SelectMany(static r => r)];
        return RunConcurrentlyAsync(4, token => SendWithoutReadingAsync(pipeline, token), stop);
    }

    private Task SendFutureEpochsAsync(CancellationToken stop)
    {
        byte[] request = CreateRequestFrame(large.Name, steps: 32, new ReadOp(0, 0), new Epoch(1 << 30));
        return RunConcurrentlyAsync(4, token => SendWithoutReadingAsync(request, token), stop);
    }

    private Task LeaveRejectionsUnreadAsync(CancellationToken stop)
    {
        byte[] request = CreateRequestFrame("x", steps: 1, new RemoveOp());
        return RunConcurrentlyAsync(16, token => FloodAsync(request, token, reads: false), stop);
    }

    private Task SendExpensiveReadsAsync(CancellationToken stop)
    {
        byte[] request = CreateRequestFrame("omap", steps: 16, new OmapGetRangeOp(null, 1024));
        return RunConcurrentlyAsync(1, token => FloodAsync(request, token), stop);
    }

    public Task SendSmallReadsAsync(CancellationToken stop)
    {
        byte[] request = CreateRequestFrame(large.Name, steps: 1, new ReadOp(0, 1));
        return RunConcurrentlyAsync(1, token => FloodAsync(request, token), stop);
    }

    private static OsdState GetPrimary(OsdMap map, ObjectId id) =>
        map.GetOsd(map.MapPg(map.ObjectToPg(id.Pool, id.Hash)).ActingPrimary)!;

    private static async Task OpenSilentConnectionAsync(HostPort at, CancellationToken stop)
    {
        using Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(at.Host, at.Port, stop);
        await socket.ReceiveAsync(new byte[1], stop);
    }

    private static byte[] CreateIncompleteFrame(int header, int payload, int sent)
    {
        byte[] frame = new byte[FramePreamble.Bytes + header];
        FramePreamble.Write(frame, new byte[header], payload, 0);
        return frame[..(FramePreamble.Bytes + sent)];
    }

    private byte[] CreateRequestFrame(string name, int steps, ObjectOp step, Epoch? epoch = null)
    {
        ObjectId id = new(large.Pool, large.Namespace, name);
        OsdOp op = new(
            new RequestId(1, 1),
            map.ObjectToPg(id.Pool, id.Hash),
            id,
            epoch ?? map.Epoch,
            [.. Enumerable.Repeat(step, steps)]
        );
        ProtoWriter header = new();
        new OsdOpFrame(op).Encode(header, []);
        byte[] frame = new byte[FramePreamble.Bytes + header.Length];
        FramePreamble.Write(frame, header.Written, 0, 0);
        return frame;
    }

    private async Task LogInAsync(Socket socket, CancellationToken stop)
    {
        await _connectingToOsd.WaitAsync(stop);
        try
        {
            await socket.ConnectAsync(_data.Host, _data.Port, stop);
            Handshaker handshaker = new(new SocketChannel(socket), _data, DataPlaneOptions.From(config, _identity));
            await handshaker.InitiateAsync(null, stop);
        }
        finally
        {
            _connectingToOsd.Release();
        }
    }

    /// <summary>Authenticates, sends the bytes, and leaves the replies unread.</summary>
    private async Task SendWithoutReadingAsync(byte[]? bytes, CancellationToken stop)
    {
        using Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
        await LogInAsync(socket, stop);
        await socket.SendAsync(bytes ?? [], stop);
        int received = await socket.ReceiveAsync(new byte[1], stop);
        if (received > 0)
        {
            await Task.Delay(Timeout.Infinite, stop);
        }
    }

    /// <summary>
    /// Sends a request repeatedly, as fast as it is accepted, and either discards the replies or leaves them unread.
    /// </summary>
    private async Task FloodAsync(byte[] request, CancellationToken stop, bool reads = true)
    {
        using Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
        await LogInAsync(socket, stop);
        await using NetworkStream stream = new(socket);
        byte[] batch = [.. Enumerable.Repeat(request, 1000).SelectMany(static r => r)];
        Task reading = reads ? stream.CopyToAsync(Stream.Null, stop) : Task.Delay(Timeout.Infinite, stop);
        while (!reading.IsCompleted)
        {
            await stream.WriteAsync(batch, stop);
        }
    }

    private async Task SubscribeAsync(CancellationToken stop)
    {
        using GrpcChannel channel = GrpcChannelFactory.Create(
            monitor,
            _identity,
            EntityType.Monitor,
            TimeSpan.FromSeconds(30)
        );
        MonitorService.MonitorServiceClient client = new(channel);
        await _connectingToMonitor.WaitAsync(stop);
        try
        {
            await client.ProbeAsync(new ProbeRequest(), cancellationToken: stop);
        }
        finally
        {
            _connectingToMonitor.Release();
        }

        using AsyncServerStreamingCall<MapUpdate> maps = client.SubscribeMaps(
            new SubscribeMapsRequest(),
            cancellationToken: stop
        );
        await Task.Delay(Timeout.Infinite, stop);
    }

    private async Task SendManyCallsAsync(CancellationToken stop)
    {
        using GrpcChannel channel = GrpcChannelFactory.Create(monitor, _identity, EntityType.Monitor);
        MonitorService.MonitorServiceClient client = new(channel);
        await RunConcurrentlyAsync(
            200,
            async s =>
            {
                while (true)
                {
                    await client.ProbeAsync(new ProbeRequest { Confirm = true }, cancellationToken: s);
                }
            },
            stop
        );
    }

    private async Task SendIncompleteCallsAsync(HostPort at, string method, CancellationToken stop)
    {
        using HttpClient http = new(
            new SocketsHttpHandler
            {
                EnableMultipleHttp2Connections = true,
                UseProxy = false,
                SslOptions = new SslClientAuthenticationOptions
                {
                    ClientCertificateContext = _identity.TlsContext,
                    RemoteCertificateValidationCallback = _identity.CreatePeerValidator(static _ => true),
                },
            }
        );
        await RunConcurrentlyAsync(
            Math.Max(connectionCount, 300),
            async s =>
            {
                using HttpRequestMessage call = new(HttpMethod.Post, $"https://{at}/{method}")
                {
                    Version = HttpVersion.Version20,
                    VersionPolicy = HttpVersionPolicy.RequestVersionExact,
                    Content = new IncompleteMessage(),
                };
                (await http.SendAsync(call, s)).Dispose();
            },
            stop
        );
    }

    /// <summary>A gRPC message of the maximum size that any peer may send, without its last bytes.</summary>
    private sealed class IncompleteMessage : HttpContent
    {
        // The prefix of five bytes announces an uncompressed message of 0x3f000 bytes.
        private static readonly byte[] Bytes = [0, 0, 0x03, 0xf0, 0, .. new byte[0x03e000]];

        public IncompleteMessage() => Headers.ContentType = new("application/grpc");

        protected override Task SerializeToStreamAsync(Stream stream, TransportContext? context) =>
            SerializeToStreamAsync(stream, context, CancellationToken.None);

        protected override async Task SerializeToStreamAsync(
            Stream stream,
            TransportContext? context,
            CancellationToken cancellationToken
        )
        {
            await stream.WriteAsync(Bytes, cancellationToken);
            await Task.Delay(Timeout.Infinite, cancellationToken);
        }

        protected override bool TryComputeLength(out long length)
        {
            length = 0;
            return false;
        }
    }
}
