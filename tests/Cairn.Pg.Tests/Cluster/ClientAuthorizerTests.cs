using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Clients;

namespace Cairn.Pg.Tests.Cluster;

public sealed class ClientAuthorizerTests
{
    private const ulong Incarnation = 4711;

    private static readonly ClientPermissions Backup = new("client.backup");

    private OsdMap _map = new()
    {
        Fsid = Guid.Empty,
        Crush = CrushMap.CreateDefault(),
        Pools = CreatePools("a", "b"),
    };

    [Fact]
    public void Daemons_and_the_administrator_have_full_access()
    {
        Assert.Null(ClientAuthorizer.Authorize(_map, new ClientPermissions("osd.1"), Write(1, "o")));
        Assert.Null(ClientAuthorizer.Authorize(_map, new ClientPermissions("client.admin"), Write(1, "o")));
    }

    [Fact]
    public void A_client_without_caps_is_denied_with_an_explanation()
    {
        OsdOpReply? refusal = ClientAuthorizer.Authorize(_map, Backup, Read(1, "o"));
        Assert.Equal(OpStatus.PermissionDenied, refusal!.Status);
        ErrorAssert.Mentions(refusal.Message, "client.backup", "capabilities are ''");
    }

    [Fact]
    public void Caps_allow_an_operation_until_they_are_revoked()
    {
        Grant("allow rw pool=a, allow r pool=b");
        Assert.Null(ClientAuthorizer.Authorize(_map, Backup, Write(1, "o")));
        Assert.Null(ClientAuthorizer.Authorize(_map, Backup, Read(2, "o")));
        Assert.Equal(OpStatus.PermissionDenied, ClientAuthorizer.Authorize(_map, Backup, Write(2, "o"))!.Status);
        Grant("allow r pool=a");
        Assert.Equal(OpStatus.PermissionDenied, ClientAuthorizer.Authorize(_map, Backup, Write(1, "o"))!.Status);
    }

    [Fact]
    public void A_write_with_an_assertion_also_needs_read_access()
    {
        Grant("allow w");
        Assert.Null(ClientAuthorizer.Authorize(_map, Backup, Write(1, "o")));
        Assert.NotNull(
            ClientAuthorizer.Authorize(
                _map,
                Backup,
                Operation(1, new ObjectId(1, "", "o"), new AssertExistsOp(), new WriteFullOp(default))
            )
        );
    }

    [Fact]
    public void A_listing_is_confined_to_the_namespace_and_not_allowed_by_an_object_prefix()
    {
        Grant("allow r pool=a namespace=n");
        Assert.Null(ClientAuthorizer.Authorize(_map, Backup, Operation(1, null, new ListObjectsOp(null, 10, "n"))));
        Assert.NotNull(ClientAuthorizer.Authorize(_map, Backup, Operation(1, null, new ListObjectsOp(null, 10, null))));
        Grant("allow r object_prefix log.");
        Assert.NotNull(ClientAuthorizer.Authorize(_map, Backup, Operation(1, null, new ListObjectsOp(null, 10, ""))));
    }

    [Fact]
    public void An_object_in_a_different_pool_than_its_PG_does_not_bypass_caps()
    {
        Grant("allow rw pool=a");
        Assert.NotNull(
            ClientAuthorizer.Authorize(_map, Backup, Operation(1, new ObjectId(2, "", "o"), new WriteFullOp(default)))
        );
        Assert.NotNull(
            ClientAuthorizer.Authorize(_map, Backup, Operation(2, new ObjectId(1, "", "o"), new WriteFullOp(default)))
        );
    }

    [Theory]
    [InlineData("client.backup", true)]
    [InlineData("client.backup:4711", true)]
    [InlineData("client.backup:4712", false)]
    [InlineData("client.other", false)]
    public void A_blocklisted_client_is_rejected_regardless_of_its_caps(string blocklisted, bool refused)
    {
        Grant("allow *");
        _map = _map with { Blocklist = _map.Blocklist.Add(blocklisted, long.MaxValue) };
        Assert.Equal(
            refused ? OpStatus.Blocklisted : null,
            ClientAuthorizer.Authorize(_map, Backup, Read(1, "o"))?.Status
        );
    }

    [Theory]
    [InlineData(0ul, true)]
    [InlineData(7ul, false)]
    public void A_volume_host_gets_the_usage_only_if_the_volume_itself_is_published(ulong snapshot, bool isAllowed)
    {
        Grant("profile volume-host");
        Cairn.Maps.Wire.Publication publication = new() { Entity = "client.backup", Snapshot = snapshot };
        NamespaceState state = new(new NamespaceId(1, "volume:a")) { Publications = [publication] };
        _map = _map.WithNamespace(state, new Epoch(1));

        OsdOp usage = Operation(1, null, new ListUsageOp(new UsageQuery("volume:a", IsPrefix: false)));
        Assert.Equal(isAllowed, ClientAuthorizer.Authorize(_map, Backup, usage) is null);
        Assert.Null(ClientAuthorizer.Authorize(_map, Backup, Operation(1, null, new FindObjectsOp("volume:a", ["o"]))));
    }

    private void Grant(string caps) =>
        _map = _map with { Auth = _map.Auth.SetItem("client.backup", new ClientCaps("allow r", caps)) };

    private static OsdOp Read(long pool, string name) =>
        Operation(pool, new ObjectId(pool, "", name), new ReadOp(0, 0));

    private static OsdOp Write(long pool, string name) =>
        Operation(pool, new ObjectId(pool, "", name), new WriteFullOp(default));

    private static OsdOp Operation(long pool, ObjectId? target, params ObjectOp[] steps) =>
        new(new RequestId(Incarnation, 1), new PgId(pool, 0), target, new Epoch(1), steps);

    private static ImmutableSortedDictionary<long, Pool> CreatePools(params string[] names) =>
        ImmutableSortedDictionary.CreateRange(
            names.Select(
                (name, i) =>
                    KeyValuePair.Create(
                        i + 1L,
                        new Pool
                        {
                            Id = i + 1,
                            Name = name,
                            Size = 3,
                            MinSize = 2,
                            PgNum = 8,
                            PgpNum = 8,
                            CrushRule = 0,
                        }
                    )
            )
        );
}
