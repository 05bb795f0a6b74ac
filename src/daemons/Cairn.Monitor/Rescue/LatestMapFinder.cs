using System.Collections.Immutable;
using System.Security.Cryptography;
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
/// Finds the newest map that any OSD has, and what the other OSDs have. It queries the running OSDs at the addresses in
/// all maps that it finds, because a forged map can hide some. It also reads the stores of this host's stopped OSDs.
/// </summary>
/// <param name="skipped">The names of OSDs to ignore.</param>
internal sealed class LatestMapFinder(CairnConfig config, EntityIdentity identity, IReadOnlySet<string> skipped)
{
    private static readonly TimeSpan QueryTimeout = TimeSpan.FromSeconds(5);

    private readonly HashSet<HostPort> _askedAddresses = [];

    private readonly HashSet<OsdMap> _scheduledMaps = new(ReferenceEqualityComparer.Instance);

    /// <summary>The maps whose OSDs have not been queried yet.</summary>
    private readonly Queue<OsdMap> _unsearchedMaps = [];

    /// <summary>The keys that have supplied addresses. Each does so once, so that a forger cannot prolong the search.</summary>
    private readonly HashSet<Credential> _searchedKeys = [];

    /// <summary>The sources that were reached, with their maps.</summary>
    public MapWitnessList Witnesses { get; } = new(SHA256.HashData);

    /// <summary>The errors for OSDs on this host that could neither be queried nor have their stores read.</summary>
    public List<string> Failures { get; } = [];

    /// <summary>Returns the OSDs in a map that were not reached.</summary>
    public IEnumerable<string> GetUnreachableOsds(OsdMap map) =>
        GetAdminEndpoints(map).Select(static osd => osd.Name).Except(skipped).Except(Witnesses.Names);

    /// <summary>Queries the OSDs in the saved map, in the maps found so far, and in those that this turns up.</summary>
    public async Task QueryOsdsInMapsAsync(OsdMap? saved, CancellationToken cancellationToken)
    {
        if (saved is not null)
        {
            _unsearchedMaps.Enqueue(saved);
        }

        while (_unsearchedMaps.TryDequeue(out OsdMap? map))
        {
            await QueryOsdsAsync(GetAdminEndpoints(map), cancellationToken);
        }
    }

    /// <summary>Asks running OSDs which map they have, and fetches each distinct map from one of them.</summary>
    /// <exception cref="MonitorStartupException">An OSD has answered, but has not supplied a valid map.</exception>
    public async Task QueryOsdsAsync(IEnumerable<OsdAdminEndpoint> osds, CancellationToken cancellationToken)
    {
        List<Task<OsdAnswer?>> queries = [];
        foreach (OsdAdminEndpoint osd in osds)
        {
            if (!skipped.Contains(osd.Name) && _askedAddresses.Add(osd.Address))
            {
                queries.Add(TryAskAsync(osd.Address, cancellationToken));
            }
        }

        OsdAnswer?[] answers = await Task.WhenAll(queries);
        foreach (OsdAnswer answer in answers.OfType<OsdAnswer>())
        {
            await AddAnswerAsync(answer, cancellationToken);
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
            if (!Witnesses.Names.Contains(name))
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

    private static (uint Generation, ulong KeyId)? GetKeyVersion(Credential? key) =>
        key is null ? null : (key.Value.Generation, key.Value.KeyId);

    private async Task AddAnswerAsync(OsdAnswer answer, CancellationToken cancellationToken)
    {
        // The name comes from the certificate, because a forged map can give any OSD the address of its forger.
        string name = answer.Key.Name.ToString();
        if (skipped.Contains(name))
        {
            return;
        }

        MapVersion version = new(new Epoch(answer.Reply.Epoch), answer.Reply.Digest);
        MapWitness? witness = Witnesses.TryAdd(name, version, answer.Reply.Hashes, GetKeyVersion(answer.Key));
        if (witness is not null)
        {
            ScheduleSearch(witness.Map, answer.Key);
            return;
        }

        // This OSD disagrees with all others so far, so the recovery must not continue as if it were down.
        MapUpdate? maps = await TryGetKnownMapsAsync(answer, cancellationToken);
        if (maps is null)
        {
            throw new MonitorStartupException(
                ErrorCode.NotFound,
                $"{name} has answered, but has not sent its maps. Nothing was changed; try again, or pass --skip {name}"
            );
        }

        try
        {
            AddMaps(name, maps, answer.Key);
        }
        catch (Exception e) when (IsInvalidMapData(e))
        {
            throw new MonitorStartupException(
                ErrorCode.FileCorrupt,
                $"{name} has sent invalid maps: {e.Message}. Nothing was changed; pass --skip {name}"
            );
        }
    }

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

        MapWitness witness = Witnesses.Add(new RecoveredMaps(name, [.. maps.All]), GetKeyVersion(key));
        ScheduleSearch(witness.Map, key);
    }

    /// <summary>Makes the search query the OSDs in a source's map, unless that map or the source's key has had its turn.</summary>
    private void ScheduleSearch(OsdMap map, Credential? key)
    {
        bool isNewSource = key is null || _searchedKeys.Add(key.Value);
        if (isNewSource && _scheduledMaps.Add(map))
        {
            _unsearchedMaps.Enqueue(map);
        }
    }

    private static IEnumerable<OsdAdminEndpoint> GetAdminEndpoints(OsdMap map)
    {
        for (int id = 0; id < map.Osds.Length; id++)
        {
            Maps.OsdState? osd = map.Osds[id];
            if (osd is { Destroyed: false } && HostPort.TryParse(osd.AdminAddress ?? "", out HostPort address))
            {
                yield return new OsdAdminEndpoint($"osd.{id}", address);
            }
        }
    }

    /// <returns>The answer of the OSD at an address, or null if none has responded.</returns>
    private async Task<OsdAnswer?> TryAskAsync(HostPort address, CancellationToken cancellationToken)
    {
        // A gRPC reply does not say who has sent it, so the credential is taken from the TLS handshake.
        Credential key = default;

        bool RecordAndAccept(Credential peer)
        {
            key = peer;
            return peer.Name.Type == EntityType.Osd;
        }

        GetNewestMapRequest request = new() { IdOnly = true, WithHashes = true };
        GetNewestMapReply? reply = await TryCallAsync(
            address,
            RecordAndAccept,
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

    /// <param name="Key">The credential with which the OSD has authenticated.</param>
    private sealed record OsdAnswer(HostPort Address, Credential Key, GetNewestMapReply Reply);

    private sealed class MapCollector : IMapSink
    {
        public ImmutableArray<OsdMap>.Builder All { get; } = ImmutableArray.CreateBuilder<OsdMap>();

        public void OnMap(OsdMap map) => All.Add(map);
    }
}
