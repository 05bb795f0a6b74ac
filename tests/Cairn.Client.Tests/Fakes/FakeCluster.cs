using System.Collections.Immutable;
using System.Net;
using System.Net.Sockets;
using Cairn.Client.Objecter;
using Cairn.Common;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.Tests;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Client.Tests.Fakes;

/// <summary>Fake OSDs on real sockets, and a client objecter that receives its maps from the test.</summary>
internal sealed partial class FakeCluster : IAsyncDisposable
{
    public const long PoolId = 1;
    public const ulong PoolIdentity = 0xfeed;

    /// <summary>The CRUSH weight 1.0, in 16.16 fixed point.</summary>
    private const uint UnitWeight = 0x10000;

    private readonly TestCluster _identities = new();

    public FakeCluster(
        int osds = 3,
        ObjecterOptions? options = null,
        DataPlaneMode mode = DataPlaneMode.Crc,
        DataPlaneMode? clientMode = null,
        Func<EventLoop>? chooseLoop = null
    )
    {
        Osds =
        [
            .. Enumerable.Range(0, osds).Select(i => new FakeOsd(i, Objects, CreateOptions(EntityName.Osd(i), mode))),
        ];
        DataConnector connector = new(CreateOptions(EntityName.Client("admin"), clientMode ?? mode))
        {
            ChooseLoop = chooseLoop,
        };
        Objecter = new OsdObjecter(
            options ?? new ObjecterOptions(),
            new SystemEnvironment(connector),
            NullLogger.Instance
        );
        Map = CreateInitialMap();
        Pool = new PoolContext(Objecter, new PoolHandle(Map, Map.Pools[PoolId]), "", this);
        Publish(Map);
    }

    /// <summary>
    /// Settings for a client that is configured by options, so that it does not time out on a slow machine.
    /// </summary>
    public static IReadOnlyDictionary<string, string> Timeouts { get; } =
        new[]
        {
            "client_mount_timeout",
            "rados_mon_op_timeout",
            "ms_connect_timeout",
            "ms_tcp_user_timeout",
        }.ToDictionary(static name => name, static _ => $"{Hang.Limit.TotalSeconds}s");

    /// <summary>The clock of the client and the OSDs.</summary>
    public LaterClock Clock { get; } = new();

    public InMemoryPrimary Objects { get; } = new();

    public ImmutableArray<FakeOsd> Osds { get; private set; }

    public string TlsDirectory => _identities.Directory;

    public OsdObjecter Objecter { get; }

    public PoolContext Pool { get; }

    public OsdMap Map { get; private set; }

    public int GetPrimary(string name) => Map.MapPg(Map.ObjectToPg(PoolId, "", name)).ActingPrimary.Value;

    /// <summary>Creates the map of the next epoch without publishing it.</summary>
    public OsdMap CreateNextMap(Func<OsdMap, OsdMap> edit) => edit(Map) with { Epoch = Map.Epoch.Next };

    /// <summary>Delivers a map to all OSDs and to the client.</summary>
    public void Publish(OsdMap map)
    {
        Map = map;
        foreach (FakeOsd osd in Osds)
        {
            osd.Map = map;
        }

        Objecter.OnMap(map);
    }

    /// <summary>Restarts an OSD with different settings.</summary>
    public async Task RestartOsdAsync(int osd, DataPlaneMode mode)
    {
        await Osds[osd].DisposeAsync();
        Osds = Osds.SetItem(osd, new FakeOsd(osd, Objects, CreateOptions(EntityName.Osd(osd), mode)));
        PublishRestart(osd, Osds[osd].Address.ToString());
    }

    /// <summary>
    /// Points the map at a listener that offers only crc, as an OSD of an older release or an attacker would.
    /// </summary>
    public IDisposable ImpersonateOsdInCrcMode(int osd)
    {
        TcpListener listener = new(IPAddress.Loopback, 0);
        listener.Start();
        _ = Task.Run(async () =>
        {
            while (true)
            {
                using Socket socket = await listener.AcceptSocketAsync();
                await socket.ReceiveAsync(new byte[8]);
                await socket.SendAsync("CAIRN\u0001\u0001\n"u8.ToArray());
            }
        });
        PublishRestart(osd, $"{listener.LocalEndpoint}");
        return listener;
    }

    public static OsdMap WithOsd(OsdMap map, int osd, Func<OsdState, OsdState> edit) =>
        map with
        {
            Osds = map.Osds.SetItem(osd, edit(map.Osds[osd]!)),
        };

    public async ValueTask DisposeAsync()
    {
        await Objecter.DisposeAsync();
        foreach (FakeOsd osd in Osds)
        {
            await osd.DisposeAsync();
        }

        _identities.Dispose();
    }

    /// <summary>Publishes a map in which an OSD has booted again at another address.</summary>
    private void PublishRestart(int osd, string address)
    {
        Epoch upFrom = Map.Epoch.Next;
        Publish(
            CreateNextMap(map => WithOsd(map, osd, state => state with { UpFrom = upFrom, DataAddress = address }))
        );
    }

    private DataPlaneOptions CreateOptions(EntityName name, DataPlaneMode mode) =>
        _identities.CreateOptions(name, mode) with
        {
            Time = Clock,
        };

    private OsdMap CreateInitialMap()
    {
        CrushEditor crush = new(CrushMap.CreateDefault());
        for (int i = 0; i < Osds.Length; i++)
        {
            crush.SetDevice(i, UnitWeight, CrushLocation.ParseAll($"root=default host=h{i}"));
        }

        CrushMap map = crush.ToMap();
        return new OsdMap
        {
            Fsid = _identities.Fsid,
            Epoch = new Epoch(10),
            Crush = map,
            Osds =
            [
                .. Osds.Select(
                    (osd, i) =>
                        new OsdState
                        {
                            Uuid = Guid.NewGuid(),
                            Up = true,
                            New = false,
                            Weight = OsdState.FullWeight,
                            UpFrom = new Epoch(5),
                            DataAddress = osd.Address.ToString(),
                        }
                ),
            ],
            PoolIdentities = ImmutableSortedDictionary<long, ulong>.Empty.Add(PoolId, PoolIdentity),
            Pools = ImmutableSortedDictionary<long, Pool>.Empty.Add(
                PoolId,
                new Pool
                {
                    Id = PoolId,
                    Name = "data",
                    Size = Math.Min(2, Osds.Length),
                    MinSize = 1,
                    PgNum = 16,
                    PgpNum = 16,
                    CrushRule = map.Rules.Keys.First(),
                }
            ),
        };
    }
}
