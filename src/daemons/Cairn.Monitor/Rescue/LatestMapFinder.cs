using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting;
using Cairn.Hosting.Options;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Auth;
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

    private readonly SortedDictionary<string, FoundMap> _found = new(StringComparer.Ordinal);

    /// <summary>One map for each <see cref="AccessSummary.Digest"/> that was found.</summary>
    private readonly Dictionary<string, OsdMap> _mapsByAccess = [];

    /// <summary>The newest maps found, or null if there are none.</summary>
    public RecoveredMaps? Newest { get; private set; }

    /// <summary>The key of the OSD that has offered <see cref="Newest"/>, or null if they come from a file or a store.</summary>
    public Credential? KeyOfNewest { get; private set; }

    /// <summary>The newest map of each OSD that was reached.</summary>
    public IEnumerable<(string Where, MapVersion Map)> Found => _found.Select(static f => (f.Key, f.Value.Version));

    /// <summary>The errors for OSDs on this host that could neither be queried nor have their stores read.</summary>
    public List<string> Failures { get; } = [];

    /// <summary>Returns the sources that were reached, grouped by what their maps say about who is trusted.</summary>
    public MapWitness[] GetWitnesses()
    {
        var groups = _found.GroupBy(static found => found.Value.AccessDigest, static found => found.Key);
        return [.. groups.Select(sources => new MapWitness([.. sources], _mapsByAccess[sources.Key]))];
    }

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
            if (newest is null || newest.Epoch < map.Epoch || newest.Version == map.Version)
            {
                return;
            }

            map = newest;
        }
    }

    /// <summary>
    /// Asks running OSDs for their newest epochs. It fetches the maps only from an OSD that is ahead of all others so
    /// far, or that disagrees with all of them on who is trusted.
    /// </summary>
    public async Task QueryOsdsAsync(IEnumerable<OsdAdminEndpoint> osds, CancellationToken cancellationToken)
    {
        IEnumerable<OsdAdminEndpoint> targets = osds.Where(osd => NeedsQuery(osd.Name));
        OsdAnswer?[] answers = await Task.WhenAll(targets.Select(osd => TryAskAsync(osd.Address, cancellationToken)));

        // The newest OSD comes first, so that the maps are normally fetched only once.
        foreach (OsdAnswer answer in answers.OfType<OsdAnswer>().OrderByDescending(static a => a.Reply.Epoch))
        {
            // The name comes from the certificate, because a forged map can give any OSD the address of its forger.
            string name = answer.Key.Name.ToString();
            if (!NeedsQuery(name))
            {
                continue;
            }

            GetNewestMapReply reply = answer.Reply;
            bool isNewer = Newest is null || reply.Epoch > Newest.Newest.Epoch.Value;
            if (!isNewer && _mapsByAccess.ContainsKey(reply.AccessDigest))
            {
                _found[name] = new FoundMap(new MapVersion(new Epoch(reply.Epoch), reply.Digest), reply.AccessDigest);
                continue;
            }

            MapUpdate? maps = await TryGetKnownMapsAsync(answer, cancellationToken);
            if (maps is not null)
            {
                AddMaps(name, maps, answer.Key);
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
            AddMaps(name, MapUpdate.Parser.ParseFrom(file), key: null);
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

    private void AddMaps(string name, MapUpdate update, Credential? key)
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

        string accessDigest = new AccessSummary(newest).Digest;
        _mapsByAccess.TryAdd(accessDigest, newest);
        _found[name] = new FoundMap(newest.Version, accessDigest);
        if (Newest is null || newest.Epoch > Newest.Newest.Epoch)
        {
            Newest = new RecoveredMaps(name, [.. maps.All]);
            KeyOfNewest = key;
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

    /// <returns>The answer of the OSD at an address, or null if none has responded.</returns>
    private async Task<OsdAnswer?> TryAskAsync(HostPort address, CancellationToken cancellationToken)
    {
        Credential key = default;

        bool Accept(Credential peer)
        {
            key = peer;
            return peer.Name.Type == EntityType.Osd;
        }

        GetNewestMapRequest request = new() { IdOnly = true, WithAccessDigest = true };
        GetNewestMapReply? reply = await TryCallAsync(
            address,
            Accept,
            (osd, options) => osd.GetNewestMapAsync(request, options),
            cancellationToken
        );
        return reply is null ? null : new OsdAnswer(address, key, reply);
    }

    private Task<MapUpdate?> TryGetKnownMapsAsync(OsdAnswer answer, CancellationToken cancellationToken) =>
        TryCallAsync(
            answer.Address,
            peer => peer == answer.Key,
            static (osd, options) => osd.GetKnownMapsAsync(new GetKnownMapsRequest(), options),
            cancellationToken
        );

    /// <summary>Makes one call to an OSD's admin service, with a timeout.</summary>
    /// <returns>The reply, or null if the OSD did not respond.</returns>
    private async Task<T?> TryCallAsync<T>(
        HostPort address,
        Func<Credential, bool> accept,
        Func<OsdAdmin.OsdAdminClient, CallOptions, AsyncUnaryCall<T>> call,
        CancellationToken cancellationToken
    )
        where T : class
    {
        using GrpcChannel channel = GrpcChannelFactory.Create(address, identity, accept);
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

    private sealed record FoundMap(MapVersion Version, string AccessDigest);

    /// <param name="Key">The credential with which the OSD has authenticated.</param>
    private sealed record OsdAnswer(HostPort Address, Credential Key, GetNewestMapReply Reply);

    private sealed class MapCollector : IMapSink
    {
        public ImmutableArray<OsdMap>.Builder All { get; } = ImmutableArray.CreateBuilder<OsdMap>();

        public void OnMap(OsdMap map) => All.Add(map);
    }
}
