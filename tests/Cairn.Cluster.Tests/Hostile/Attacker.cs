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
using Cairn.Messaging.Wire;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>A client that does its worst to one OSD and one monitor. Each attack goes on until it is told to stop.</summary>
/// <param name="crowd">How many connections it opens where it opens many.</param>
internal sealed class Attacker(CairnConfig config, OsdMap map, Pool pool, HostPort monitor, int crowd) : IDisposable
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(500);

    private readonly EntityIdentity _identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
    private readonly HostPort _data = HostPort.Parse(map.Osds[0]!.DataAddress);
    private readonly HostPort _objects = HostPort.Parse(map.Osds[0]!.AdminAddress);

    // Handshakes compute. Of too many at once most would run out of time, and hold nothing.
    private readonly SemaphoreSlim _connecting = new(8);

    public IEnumerable<(string Name, Func<CancellationToken, Task> Run)> Attacks =>
    [
        ("silent connections", stop => Task.WhenAll(
            new[] { _data, _objects, monitor }.Select(at => Many(crowd, s => SilentAsync(at, s), stop)))),
        ("idle connections", stop => Task.WhenAll(Many(crowd, s => DataAsync(null, s), stop), Many(crowd, SubscribeAsync, stop))),
        ("unfinished requests", stop => Task.WhenAll(
            Many(16, s => DataAsync(Unfinished(header: 2, payload: 90 << 20, sent: 2), s), stop),
            Many(32, s => DataAsync(Unfinished(header: 15 << 20, payload: 0, sent: 14 << 20), s), stop))),
        ("unfinished calls", stop => Task.WhenAll(
            UnfinishedCallsAsync(monitor, "cairn.monitor.MonitorService/Status", stop),
            UnfinishedCallsAsync(_objects, $"{ObjectService.Descriptor.FullName}/Operate", stop))),
        ("answers not taken", stop => Many(4, s => DataAsync(Request("large", 30, new ReadOp(0, 0)), s), stop)),
        ("maps that never come", stop => Many(4, s => DataAsync(Request("large", 32, new ReadOp(0, 0), new Epoch(1 << 30)), s), stop)),
        ("refusals not taken", stop => Many(16, s => FloodAsync(Request("x", 1, new RemoveOp()), s, reads: false), stop)),
        ("costly reads", stop => Many(1, s => FloodAsync(Request("omap", 16, new OmapGetRangeOp(null, 1024)), s), stop)),
        ("many small reads", stop => Many(1, s => FloodAsync(Request("large", 1, new ReadOp(0, 1)), s), stop)),
        ("many calls", CallAsync),
    ];

    public void Dispose()
    {
        _identity.Dispose();
        _connecting.Dispose();
    }

    /// <summary>Does something so many times at once, and begins it again whenever the daemon ends it.</summary>
    private static Task Many(int count, Func<CancellationToken, Task> attack, CancellationToken stop) =>
        Task.WhenAll(Enumerable.Range(0, count).Select(_ => Task.Run(async () =>
        {
            while (!stop.IsCancellationRequested)
            {
                try
                {
                    await attack(stop);
                }
                catch (Exception e)
                    when (e is IOException or SocketException or RpcException or HttpRequestException or OperationCanceledException)
                {
                    // That is the daemon defending itself, or the end.
                }

                await Task.WhenAny(Task.Delay(Pause * (1 + (count / 200.0)), stop));
            }
        })));

    private static async Task SilentAsync(HostPort at, CancellationToken stop)
    {
        using Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(at.Host, at.Port, stop);
        await socket.ReceiveAsync(new byte[1], stop);
    }

    private static byte[] Unfinished(int header, int payload, int sent)
    {
        byte[] frame = new byte[FramePrelude.Bytes + header];
        FramePrelude.Write(frame, new byte[header], payload, 0);
        return frame[..(FramePrelude.Bytes + sent)];
    }

    private byte[] Request(string name, int steps, ObjectOp step, Epoch? epoch = null)
    {
        ObjectId id = new(pool.Id, "", name);
        OsdOp op = new(
            new RequestId(1, 1), map.ObjectToPg(pool.Id, id.Hash), id, epoch ?? map.Epoch, [.. Enumerable.Repeat(step, steps)]);
        ProtoWriter header = new();
        new OsdOpFrame(op).Encode(header, []);
        byte[] frame = new byte[FramePrelude.Bytes + header.Length];
        FramePrelude.Write(frame, header.Written, 0, 0);
        return frame;
    }

    private async Task LogInAsync(Socket socket, CancellationToken stop)
    {
        await _connecting.WaitAsync(stop);
        try
        {
            await socket.ConnectAsync(_data.Host, _data.Port, stop);
            await new Handshaker(socket, new SocketChannel(socket), _data, DataPlaneOptions.From(config, _identity))
                .InitiateAsync(null, stop);
        }
        finally
        {
            _connecting.Release();
        }
    }

    /// <summary>Logs in, sends that, and reads nothing.</summary>
    private async Task DataAsync(byte[]? bytes, CancellationToken stop)
    {
        using Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
        await LogInAsync(socket, stop);
        await socket.SendAsync(bytes ?? [], stop);
        if (await socket.ReceiveAsync(new byte[1], stop) > 0)
        {
            await Task.Delay(Timeout.Infinite, stop);
        }
    }

    /// <summary>Sends a request again and again, as fast as it is taken, and throws the answers away or leaves them.</summary>
    private async Task FloodAsync(byte[] request, CancellationToken stop, bool reads = true)
    {
        using Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
        await LogInAsync(socket, stop);
        await using NetworkStream stream = new(socket);
        byte[] many = [.. Enumerable.Repeat(request, 1000).SelectMany(static r => r)];
        Task reading = reads ? stream.CopyToAsync(Stream.Null, stop) : Task.Delay(Timeout.Infinite, stop);
        while (!reading.IsCompleted)
        {
            await stream.WriteAsync(many, stop);
        }
    }

    private async Task SubscribeAsync(CancellationToken stop)
    {
        using GrpcChannel channel = GrpcChannels.Create(monitor, _identity, EntityType.Monitor, TimeSpan.FromSeconds(30));
        MonitorService.MonitorServiceClient client = new(channel);
        await _connecting.WaitAsync(stop);
        try
        {
            await client.ProbeAsync(new ProbeRequest(), cancellationToken: stop);
        }
        finally
        {
            _connecting.Release();
        }

        using AsyncServerStreamingCall<MapUpdate> maps = client.SubscribeMaps(new SubscribeMapsRequest(), cancellationToken: stop);
        await Task.Delay(Timeout.Infinite, stop);
    }

    private async Task CallAsync(CancellationToken stop)
    {
        using GrpcChannel channel = GrpcChannels.Create(monitor, _identity, EntityType.Monitor);
        MonitorService.MonitorServiceClient client = new(channel);
        await Many(
            200,
            async s =>
            {
                while (true)
                {
                    await client.ProbeAsync(new ProbeRequest { Confirm = true }, cancellationToken: s);
                }
            },
            stop);
    }

    private async Task UnfinishedCallsAsync(HostPort at, string method, CancellationToken stop)
    {
        using HttpClient http = new(new SocketsHttpHandler
        {
            EnableMultipleHttp2Connections = true,
            UseProxy = false,
            SslOptions = new SslClientAuthenticationOptions
            {
                ClientCertificateContext = _identity.TlsContext,
                RemoteCertificateValidationCallback = _identity.ValidatePeer(static _ => true),
            },
        });
        await Many(
            Math.Max(crowd, 300),
            async s =>
            {
                using HttpRequestMessage call = new(HttpMethod.Post, $"https://{at}/{method}")
                {
                    Version = HttpVersion.Version20,
                    VersionPolicy = HttpVersionPolicy.RequestVersionExact,
                    Content = new UnfinishedMessage(),
                };
                (await http.SendAsync(call, s)).Dispose();
            },
            stop);
    }

    /// <summary>All of a gRPC message of the largest size that anybody may send, but for its last bytes.</summary>
    private sealed class UnfinishedMessage : HttpContent
    {
        private static readonly byte[] Bytes = [0, 0, 0x03, 0xf0, 0, .. new byte[0x03e000]];

        public UnfinishedMessage() => Headers.ContentType = new("application/grpc");

        protected override Task SerializeToStreamAsync(Stream stream, TransportContext? context) =>
            SerializeToStreamAsync(stream, context, CancellationToken.None);

        protected override async Task SerializeToStreamAsync(Stream stream, TransportContext? context, CancellationToken cancellationToken)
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
