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
        GetAdminEndpoints(map).Select(static osd => osd.Name).Where(NeedsQuery);

    /// <summary>Queries the OSDs in a map, and then those in any newer map that they have.</summary>
    public async Task QueryOsdsInMapAsync(OsdMap? map, CancellationToken cancellationToken)
    {
        while (map is not null)
        {
            await QueryOsdsAsync(GetAdminEndpoints(map), cancellationToken);

            OsdMap? newest = Newest?.Newest;
            if (newest is null || newest.Epoch <= map.Epoch)
            {
                return;
            }

            map = newest;
        }
    }

    /// <summary>
    /// Asks running OSDs for their newest epochs, and fetches the maps only from an OSD that is ahead of all others so
    /// far.
    /// </summary>
    public async Task QueryOsdsAsync(IEnumerable<OsdAdminEndpoint> osds, CancellationToken cancellationToken)
    {
        OsdAdminEndpoint[] targets = [.. osds.Where(osd => NeedsQuery(osd.Name))];
        GetNewestMapReply?[] replies = await Task.WhenAll(
            targets.Select(osd => TryGetNewestMapIdAsync(osd.Address, cancellationToken))
        );

        // The newest OSD comes first, so that the maps are normally fetched only once.
        IEnumerable<(OsdAdminEndpoint Osd, GetNewestMapReply? Reply)> repliesByOsd = targets.Zip(replies);
        var newestFirst = repliesByOsd.OrderByDescending(static pair => pair.Reply?.Epoch);
        foreach ((OsdAdminEndpoint osd, GetNewestMapReply? reply) in newestFirst)
        {
            if (reply is null)
            {
                continue;
            }

            // This is the best set of maps so far, which AddMaps below may replace. Its own Newest is its last map.
            RecoveredMaps? fetchedMaps = Newest;
            uint newestFetchedEpoch = fetchedMaps?.Newest.Epoch.Value ?? 0;
            if (reply.Epoch <= newestFetchedEpoch)
            {
                // This OSD has nothing newer, so only the version of its map is recorded.
                _found[osd.Name] = new MapVersion(new Epoch(reply.Epoch), reply.Digest);
                continue;
            }

            MapUpdate? maps = await TryGetKnownMapsAsync(osd.Address, cancellationToken);
            if (maps is not null)
            {
                AddMaps(osd.Name, maps);
            }
        }
    }

    /// <summary>Queries the OSDs that have sections in the configuration file, or reads their stores.</summary>
    /// <param name="recoveryKeys">The keys with which encrypted OSDs are unlocked.</param>
    public async Task QueryLocalOsdsAsync(RecoveryKey[] recoveryKeys, CancellationToken cancellationToken)
    {
        Dictionary<string, string> directories = config
            .Osds.Select(static osd => osd.ToString())
            .Where(name => !skipped.Contains(name))
            .ToDictionary(static name => name, name => GetOsdOption(name, "osd_data"));

        // A running OSD is queried at the address that it has stored in its data directory.
        List<OsdAdminEndpoint> endpoints = [];
        foreach ((string name, string directory) in directories)
        {
            HostPort? address = AdminAddressFile.Read(directory);
            if (address is not null)
            {
                endpoints.Add(new OsdAdminEndpoint(name, address.Value));
            }
        }

        await QueryOsdsAsync(endpoints, cancellationToken);

        // An OSD that did not respond is presumably stopped, so its store is read directly.
        foreach ((string name, string directory) in directories)
        {
            if (!_found.ContainsKey(name))
            {
                await UnlockIfEncryptedAsync(name, recoveryKeys, cancellationToken);
                await ReadStoreAsync(name, directory, cancellationToken);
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
        catch (Exception e) when (IsInvalidMapData(e))
        {
            throw new MonitorStartupException(
                ErrorCode.FileCorrupt,
                $"{name} is not valid output from 'cairn-osd store get-osdmap': {e.Message}"
            );
        }
    }

    private static bool IsInvalidMapData(Exception e) =>
        e is InvalidProtocolBufferException or MapFormatException or OsdMapMismatchException or DivergentMapException;

    private bool NeedsQuery(string osd) => !skipped.Contains(osd) && !_found.ContainsKey(osd);

    private string GetOsdOption(string osd, string option) => KnownOptions.LoadConfig(config.Path, osd).GetText(option);

    private async Task UnlockIfEncryptedAsync(string osd, RecoveryKey[] keys, CancellationToken cancellationToken)
    {
        bool isEncrypted = GetOsdOption(osd, "osd_luks_block").Length > 0;
        if (!isEncrypted)
        {
            return;
        }

        foreach (RecoveryKey key in keys)
        {
            string failure = await OfflineOsdReader.UnlockAsync(osd, key, config.Path!, cancellationToken);
            if (failure.Length > 0)
            {
                Failures.Add($"{osd}: {failure}");
            }
        }
    }

    private async Task ReadStoreAsync(string osd, string directory, CancellationToken cancellationToken)
    {
        (byte[] maps, string errors) = await OfflineOsdReader.ReadMapsAsync(
            osd,
            directory,
            config.Path!,
            cancellationToken
        );
        if (errors.Length > 0)
        {
            Failures.Add($"{osd}: {errors}");
            return;
        }

        AddMaps(osd, maps);
    }

    private void AddMaps(string name, MapUpdate update)
    {
        MapCollector maps = new();
        OsdMap? newest = MapUpdateApplier.Apply(null, update, maps);
        if (newest is null || newest.Fsid != config.Fsid)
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

    private static IEnumerable<OsdAdminEndpoint> GetAdminEndpoints(OsdMap map)
    {
        for (int id = 0; id < map.Osds.Length; id++)
        {
            Maps.OsdState? osd = map.Osds[id];
            if (osd is not null && !osd.Destroyed && !string.IsNullOrEmpty(osd.AdminAddress))
            {
                yield return new OsdAdminEndpoint($"osd.{id}", HostPort.Parse(osd.AdminAddress));
            }
        }
    }

    private Task<GetNewestMapReply?> TryGetNewestMapIdAsync(HostPort address, CancellationToken cancellationToken) =>
        TryCallAsync(
            address,
            static (osd, options) => osd.GetNewestMapAsync(new GetNewestMapRequest { IdOnly = true }, options),
            cancellationToken
        );

    private Task<MapUpdate?> TryGetKnownMapsAsync(HostPort address, CancellationToken cancellationToken) =>
        TryCallAsync(
            address,
            static (osd, options) => osd.GetKnownMapsAsync(new GetKnownMapsRequest(), options),
            cancellationToken
        );

    /// <summary>Makes one call to an OSD's admin service, with a timeout.</summary>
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
