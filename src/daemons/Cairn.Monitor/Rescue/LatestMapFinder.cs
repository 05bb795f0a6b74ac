using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting;
using Cairn.Hosting.Options;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Maps.History;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.State.Rescue;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Monitor.Rescue;

/// <summary>
/// Finds the newest map that any OSD has. It queries the running OSDs at the addresses in the newest map known so far,
/// and also reads the stores of this host's stopped OSDs.
/// </summary>
/// <param name="skipped">The names of OSDs to ignore.</param>
internal sealed class LatestMapFinder(CairnConfig config, EntityIdentity identity, IReadOnlySet<string> skipped)
{
    private static readonly TimeSpan QueryTimeout = TimeSpan.FromSeconds(5);

    private readonly SortedDictionary<string, MapVersion> _found = new(StringComparer.Ordinal);

    /// <summary>The newest maps found, or null if there are none.</summary>
    public RecoveredMaps? Newest { get; private set; }

    /// <summary>The newest map of each OSD that was reached.</summary>
    public IEnumerable<(string Where, MapVersion Map)> Found => _found.Select(static f => (f.Key, f.Value));

    /// <summary>The errors for OSDs on this host that could neither be queried nor have their stores read.</summary>
    public List<string> Failures { get; } = [];

    /// <summary>Returns the OSDs in a map that were not reached.</summary>
    public IEnumerable<string> GetUnreachableOsds(OsdMap map) =>
        GetAdminAddresses(map)
            .Select(static o => o.Name)
            .Where(name => !skipped.Contains(name) && !_found.ContainsKey(name));

    /// <summary>Queries the OSDs in a map, and then those in any newer map that they have.</summary>
    public async Task QueryOsdsInMapAsync(OsdMap? map, CancellationToken cancellationToken)
    {
        while (map is not null)
        {
            await QueryOsdsAsync(GetAdminAddresses(map), cancellationToken);
            map = Newest is { } newest && newest.Newest.Epoch > map.Epoch ? newest.Newest : null;
        }
    }

    /// <summary>Queries running OSDs.</summary>
    public async Task QueryOsdsAsync(
        IEnumerable<(string Name, HostPort Address)> osds,
        CancellationToken cancellationToken
    )
    {
        (string Name, HostPort Address)[] targets =
        [
            .. osds.Where(o => !skipped.Contains(o.Name) && !_found.ContainsKey(o.Name)),
        ];
        GetNewestMapReply?[] replies = await Task.WhenAll(
            targets.Select(o =>
                TryCallAsync(
                    o.Address,
                    static (osd, options) => osd.GetNewestMapAsync(new GetNewestMapRequest { IdOnly = true }, options),
                    cancellationToken
                )
            )
        );
        var newestFirst = targets.Zip(replies).OrderByDescending(static a => a.Second?.Epoch);
        foreach (((string name, HostPort address), GetNewestMapReply? reply) in newestFirst)
        {
            if (reply is null)
            {
                continue;
            }

            if (reply.Epoch <= (Newest?.Newest.Epoch.Value ?? 0))
            {
                _found[name] = new MapVersion(new Epoch(reply.Epoch), reply.Digest);
            }
            else if (
                await TryCallAsync(
                    address,
                    static (osd, options) => osd.GetKnownMapsAsync(new GetKnownMapsRequest(), options),
                    cancellationToken
                ) is
                { } maps
            )
            {
                AddMaps(name, maps);
            }
        }
    }

    /// <summary>Queries the OSDs that have sections in the configuration file, or reads their stores.</summary>
    /// <param name="recoveryKeys">The keys with which encrypted OSDs are unlocked.</param>
    public async Task QueryLocalOsdsAsync(RecoveryKey[] recoveryKeys, CancellationToken cancellationToken)
    {
        Dictionary<string, string> directories = config
            .Osds.Select(static o => o.ToString())
            .Where(o => !skipped.Contains(o))
            .ToDictionary(static o => o, o => KnownOptions.LoadConfig(config.Path, o).GetText("osd_data"));
        await QueryOsdsAsync(
            from osd in directories
            let address = AdminAddressFile.Read(osd.Value)
            where address is not null
            select (osd.Key, address.Value),
            cancellationToken
        );
        foreach ((string name, string directory) in directories.Where(o => !_found.ContainsKey(o.Key)))
        {
            bool isEncrypted = KnownOptions.LoadConfig(config.Path, name).GetText("osd_luks_block").Length > 0;
            foreach (RecoveryKey key in isEncrypted ? recoveryKeys : [])
            {
                if (
                    await OfflineOsdReader.UnlockAsync(name, key, config.Path!, cancellationToken) is
                    { Length: > 0 } failure
                )
                {
                    Failures.Add($"{name}: {failure}");
                }
            }

            (byte[] maps, string errors) = await OfflineOsdReader.ReadMapsAsync(
                name,
                directory,
                config.Path!,
                cancellationToken
            );
            if (errors.Length > 0)
            {
                Failures.Add($"{name}: {errors}");
            }
            else
            {
                AddMaps(name, maps);
            }
        }
    }

    /// <summary>Adds the output of <c>cairn-osd store get-osdmap</c>.</summary>
    /// <exception cref="MonitorStartupException">The data does not contain valid maps.</exception>
    public void AddMaps(string name, ReadOnlySpan<byte> file)
    {
        try
        {
            AddMaps(name, MapUpdate.Parser.ParseFrom(file));
        }
        catch (Exception e)
            when (e
                    is InvalidProtocolBufferException
                        or MapFormatException
                        or OsdMapMismatchException
                        or DivergentMapException
            )
        {
            throw new MonitorStartupException(
                ErrorCode.FileCorrupt,
                $"{name} is not valid output from 'cairn-osd store get-osdmap': {e.Message}"
            );
        }
    }

    private void AddMaps(string name, MapUpdate update)
    {
        MapCollector maps = new();
        if (MapUpdateApplier.Apply(null, update, maps) is not { } newest || newest.Fsid != config.Fsid)
        {
            throw new MonitorStartupException(
                ErrorCode.WrongCluster,
                $"{name} contains no map for cluster {config.Fsid}"
            );
        }

        _found[name] = newest.Version;
        if (Newest is null || newest.Epoch > Newest.Newest.Epoch)
        {
            Newest = new RecoveredMaps(name, [.. maps.All]);
        }
    }

    private static IEnumerable<(string Name, HostPort Address)> GetAdminAddresses(OsdMap map) =>
        Enumerable
            .Range(0, map.Osds.Length)
            .Where(i => map.Osds[i] is { Destroyed: false, AdminAddress.Length: > 0 })
            .Select(i => ($"osd.{i}", HostPort.Parse(map.Osds[i]!.AdminAddress)));

    /// <returns>The reply, or null if the OSD did not respond.</returns>
    private async Task<T?> TryCallAsync<T>(
        HostPort address,
        Func<OsdAdmin.OsdAdminClient, CallOptions, AsyncUnaryCall<T>> call,
        CancellationToken cancellationToken
    )
        where T : class
    {
        using GrpcChannel channel = GrpcChannelFactory.Create(address, identity, EntityType.Osd);
        try
        {
            CallOptions options = new(
                deadline: identity.Time.GetDeadline(QueryTimeout),
                cancellationToken: cancellationToken
            );
            return await call(new OsdAdmin.OsdAdminClient(channel), options);
        }
        catch (RpcException) when (!cancellationToken.IsCancellationRequested)
        {
            return null;
        }
    }

    private sealed class MapCollector : IMapSink
    {
        public ImmutableArray<OsdMap>.Builder All { get; } = ImmutableArray.CreateBuilder<OsdMap>();

        public void OnMap(OsdMap map) => All.Add(map);
    }
}
