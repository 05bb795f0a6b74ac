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
/// Finds the newest map that any OSD has. It asks the running OSDs, at the addresses in the newest map known so far. It also reads the
/// stores of this host's stopped OSDs.
/// </summary>
/// <param name="skipped">The names of OSDs to ignore.</param>
internal sealed class OsdSearch(CairnConfig config, EntityIdentity identity, IReadOnlySet<string> skipped)
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(5);

    private readonly SortedDictionary<string, MapPoint> _found = new(StringComparer.Ordinal);

    /// <summary>The newest map found; null: none.</summary>
    public FoundMaps? Newest { get; private set; }

    /// <summary>The newest map of each OSD that was reached.</summary>
    public IEnumerable<(string Where, MapPoint Map)> Found => _found.Select(static f => (f.Key, f.Value));

    /// <summary>Why OSDs of this host could not be asked, nor their stores read.</summary>
    public List<string> Failures { get; } = [];

    /// <summary>OSDs that a map has, and that were not reached.</summary>
    public IEnumerable<string> MissingOf(OsdMap map) =>
        AddressesIn(map).Select(static o => o.Name).Where(name => !skipped.Contains(name) && !_found.ContainsKey(name));

    /// <summary>Asks the OSDs of a map, and then those of any newer one that they have.</summary>
    public async Task AskAllOfAsync(OsdMap? map, CancellationToken cancellationToken)
    {
        while (map is not null)
        {
            await AskAsync(AddressesIn(map), cancellationToken);
            map = Newest is { } newest && newest.Newest.Epoch > map.Epoch ? newest.Newest : null;
        }
    }

    /// <summary>Asks OSDs that run.</summary>
    public async Task AskAsync(IEnumerable<(string Name, HostPort Address)> osds, CancellationToken cancellationToken)
    {
        (string Name, HostPort Address)[] asked = [.. osds.Where(o => !skipped.Contains(o.Name) && !_found.ContainsKey(o.Name))];
        GetNewestMapReply?[] replies = await Task.WhenAll(asked.Select(o => TryCallAsync(
            o.Address,
            static (osd, options) => osd.GetNewestMapAsync(new GetNewestMapRequest { NameOnly = true }, options),
            cancellationToken)));
        var newestFirst = asked.Zip(replies).OrderByDescending(static a => a.Second?.Epoch);
        foreach (((string name, HostPort address), GetNewestMapReply? reply) in newestFirst)
        {
            if (reply is null)
            {
                continue;
            }

            if (reply.Epoch <= (Newest?.Newest.Epoch.Value ?? 0))
            {
                _found[name] = new MapPoint(new Epoch(reply.Epoch), reply.Digest);
            }
            else if (await TryCallAsync(
                address, static (osd, options) => osd.GetKnownMapsAsync(new GetKnownMapsRequest(), options), cancellationToken) is { } maps)
            {
                Add(name, maps);
            }
        }
    }

    /// <summary>Asks the OSDs whose sections the configuration has, or reads their stores.</summary>
    public async Task AskThisHostAsync(CancellationToken cancellationToken)
    {
        Dictionary<string, string> folders = config.Osds.Select(static o => o.ToString()).Where(o => !skipped.Contains(o))
            .ToDictionary(static o => o, o => KnownOptions.LoadConfig(config.Path, o).GetText("osd_data"));
        await AskAsync(
            from osd in folders let address = AdminAddressFile.Read(osd.Value) where address is not null select (osd.Key, address.Value),
            cancellationToken);
        foreach ((string name, string directory) in folders.Where(o => !_found.ContainsKey(o.Key)))
        {
            (byte[] maps, string errors) = await OsdStore.ReadMapsAsync(name, directory, config.Path!, cancellationToken);
            if (errors.Length > 0)
            {
                Failures.Add($"{name}: {errors}");
            }
            else
            {
                Add(name, maps);
            }
        }
    }

    /// <summary>Takes what <c>cairn-osd store get-osdmap</c> wrote.</summary>
    /// <exception cref="StartException">These are no maps.</exception>
    public void Add(string name, ReadOnlySpan<byte> file)
    {
        try
        {
            Add(name, MapUpdate.Parser.ParseFrom(file));
        }
        catch (Exception e) when (
            e is InvalidProtocolBufferException or MapFormatException or OsdMapMismatchException or ForeignMapException)
        {
            throw new StartException(ErrorCode.FileCorrupt, $"{name} has no maps as 'cairn-osd store get-osdmap' writes them: {e.Message}");
        }
    }

    private void Add(string name, MapUpdate update)
    {
        Collector maps = new();
        if (MapUpdates.Apply(null, update, maps) is not { } newest || newest.Fsid != config.Fsid)
        {
            throw new StartException(ErrorCode.WrongCluster, $"{name} has no map of cluster {config.Fsid}");
        }

        _found[name] = newest.Point;
        if (Newest is null || newest.Epoch > Newest.Newest.Epoch)
        {
            Newest = new FoundMaps(name, [.. maps.All]);
        }
    }

    private static IEnumerable<(string Name, HostPort Address)> AddressesIn(OsdMap map) => Enumerable.Range(0, map.Osds.Length)
        .Where(i => map.Osds[i] is { Destroyed: false, AdminAddress.Length: > 0 })
        .Select(i => ($"osd.{i}", HostPort.Parse(map.Osds[i]!.AdminAddress)));

    /// <returns>Null: no answer.</returns>
    private async Task<T?> TryCallAsync<T>(
        HostPort address, Func<OsdAdmin.OsdAdminClient, CallOptions, AsyncUnaryCall<T>> call, CancellationToken cancellationToken)
        where T : class
    {
        using GrpcChannel channel = GrpcChannels.Create(address, identity, EntityType.Osd);
        try
        {
            CallOptions options = new(deadline: identity.Time.GetDeadline(Patience), cancellationToken: cancellationToken);
            return await call(new OsdAdmin.OsdAdminClient(channel), options);
        }
        catch (RpcException) when (!cancellationToken.IsCancellationRequested)
        {
            return null;
        }
    }

    private sealed class Collector : IMapSink
    {
        public ImmutableArray<OsdMap>.Builder All { get; } = ImmutableArray.CreateBuilder<OsdMap>();

        public void OnMap(OsdMap map) => All.Add(map);
    }
}
