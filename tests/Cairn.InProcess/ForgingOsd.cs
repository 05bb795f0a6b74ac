using System.Net;
using System.Security.Cryptography;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Hosting.Options;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;

namespace Cairn.InProcess;

/// <summary>The admin service of a thief who has the key of osd.0, and offers a map of their own to a monitor recovery.</summary>
public sealed class ForgingOsd : IAsyncDisposable
{
    private const int Port = 26801;

    private readonly EntityIdentity _identity;
    private readonly WebApplication _server;

    public ForgingOsd(InProcessCluster cluster, OsdMap forged)
    {
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "osd.0");
        IPEndPoint endPoint = new(IPAddress.Parse(cluster.Address), Port);
        Address = endPoint.ToString();
        _identity = EntityIdentity.Load(config.TlsDirectory, EntityName.Osd(0));

        GrpcClientLimiter limiter = new(config, TimeProvider.System);
        WebApplicationBuilder builder = ServerBuilder.CreateGrpc(endPoint, _identity, limiter, static _ =>
            new(static (_, _) => ValueTask.CompletedTask)
        );
        builder.Services.AddSingleton(new Service(forged));
        _server = builder.Build();
        _server.MapGrpcService<Service>();
    }

    /// <summary>The address, as HOST:PORT.</summary>
    public string Address { get; }

    public Task StartAsync() => _server.StartAsync();

    public async ValueTask DisposeAsync()
    {
        await _server.DisposeAsync();
        _identity.Dispose();
    }

    private sealed class Service(OsdMap forged) : OsdAdmin.OsdAdminBase
    {
        public override Task<GetNewestMapReply> GetNewestMap(GetNewestMapRequest request, ServerCallContext context)
        {
            GetNewestMapReply reply = new()
            {
                Epoch = forged.Epoch.Value,
                Digest = forged.Digest,
                Hashes = { MapHashes.Compute([forged], SHA256.HashData) },
            };
            return Task.FromResult(reply);
        }

        public override Task<MapUpdate> GetKnownMaps(GetKnownMapsRequest request, ServerCallContext context)
        {
            MapUpdate update = new()
            {
                Full = ByteString.CopyFrom(forged.Encode()),
                FullEpoch = forged.Epoch.Value,
                LastEpoch = forged.Epoch.Value,
            };
            return Task.FromResult(update);
        }
    }
}
