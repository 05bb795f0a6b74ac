using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Net.Client;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>Clients for the OSDs that are discovered by following redirects from the first one.</summary>
internal sealed class ObjectServiceClients(EntityIdentity identity, string first) : IDisposable
{
    private const ulong ClientId = 4711;

    private readonly Dictionary<string, GrpcChannel> _channels = [];

    public ObjectService.ObjectServiceClient First => GetClient(first);

    public int Redirects { get; private set; }

    public static OperateRequest CreateRequest(
        long pool,
        string? name,
        ulong sequence,
        OpStep.Types.Code code,
        byte[] data
    )
    {
        OsdOpRequest op = new()
        {
            Client = ClientId,
            Sequence = sequence,
            Pool = pool,
        };
        if (name is not null)
        {
            op.Object = new ObjectName { Name = name };
        }

        op.Steps.Add(new OpStep { Code = code, DataLength = (uint)data.Length });
        return new OperateRequest { Op = op, Payload = ByteString.CopyFrom(data) };
    }

    public async Task<OperateReply> OperateAsync(OperateRequest request)
    {
        OperateReply reply = await First.OperateAsync(request);
        while (reply.Redirect is { } redirect)
        {
            Redirects++;
            request.Op.Resent = redirect.Resent;
            reply = await GetClient(redirect.Address).OperateAsync(request);
        }

        return reply;
    }

    public void Dispose()
    {
        foreach (GrpcChannel channel in _channels.Values)
        {
            channel.Dispose();
        }
    }

    private ObjectService.ObjectServiceClient GetClient(string address)
    {
        lock (_channels)
        {
            if (!_channels.TryGetValue(address, out GrpcChannel? channel))
            {
                channel = GrpcChannelFactory.Create(HostPort.Parse(address), identity, EntityType.Osd);
                _channels[address] = channel;
            }

            return new ObjectService.ObjectServiceClient(channel);
        }
    }
}
