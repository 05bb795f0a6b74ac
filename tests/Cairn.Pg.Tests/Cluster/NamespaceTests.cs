using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Messages;
using Cairn.Pg.Reservations;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// A volume can be written only by the client that the map names, and is purged when the map marks it for deletion.
/// </summary>
public sealed class NamespaceTests
{
    private const ulong Process = 7; // The client id of all operations that the cluster submits.

    private readonly TestCluster _cluster = new(3, 0, 1, 2);

    public NamespaceTests()
    {
        _cluster.Run();
        _cluster.Write("other", "stays");
        _cluster.Namespace = "volume:db";
    }

    [Fact]
    public void A_waiting_write_is_rejected_once_another_client_has_taken_over_the_volume()
    {
        Assert.Equal(OpStatus.Fenced, _cluster.Write("a", "too early").Status);
        Acquire(Process);
        Assert.Equal(OpStatus.Ok, _cluster.Write("a", "mine").Status);
        _cluster.Down([1, 2], [0]);
        ulong waiting = _cluster.Submit("a", new WriteFullOp("late"u8.ToArray()));
        ulong resent = _cluster.ResendMarked(99, "a", new AppendOp("later"u8.ToArray()));
        _cluster.Run();
        Assert.Null(_cluster.FindReply(waiting));
        Acquire(8);
        Assert.Equal(OpStatus.Fenced, _cluster.FindReply(waiting)?.Status);
        _cluster.Up(1, 0, 1);
        _cluster.Up(2, 0, 1, 2);
        _cluster.RunFor(5000);
        Assert.Equal(OpStatus.Fenced, _cluster.FindReply(resent)?.Status);
        Assert.Equal("mine", _cluster.Read("a"));
    }

    /// <summary>
    /// A write in flight may still be rolled back, and the new owner would then have seen data that never existed.
    /// </summary>
    [Fact]
    public void A_listing_waits_until_all_earlier_writes_are_on_every_replica()
    {
        Acquire(Process);
        _cluster.Osds[2].DiskStalled = true;
        ulong write = _cluster.Submit("a", new WriteFullOp("x"u8.ToArray()));
        ulong asked = _cluster.SubmitPgOp(new ListObjectsOp(null, 10, _cluster.Namespace));
        _cluster.Run();
        Assert.Null(_cluster.FindReply(write));
        Assert.Null(_cluster.FindReply(asked));
        _cluster.Osds[2].DiskStalled = false;
        _cluster.Run();
        Assert.Equal("a", Assert.Single(_cluster.FindReply(asked)!.Results[0].Objects).Name);
    }

    [Fact]
    public void The_usage_of_a_namespace_is_unknown_while_the_primary_is_missing_one_of_its_objects()
    {
        Acquire(Process);
        _cluster.Down(0, 1, 2);
        _cluster.Write("a", "data");
        Assert.Equal(4, Assert.Single(ListUsage(_cluster.Namespace)!).Bytes);

        _cluster.MessageFilter = static (_, _, message) => message is not Push;
        _cluster.Up(0, 0, 1, 2);
        _cluster.Run();
        Assert.Null(ListUsage(_cluster.Namespace));
        Assert.Equal(5, Assert.Single(ListUsage("")!).Bytes);

        List<UsageEntry>? ListUsage(string nspace)
        {
            ulong asked = _cluster.SubmitPgOp(new ListUsageOp(new UsageQuery(nspace, IsPrefix: false)));
            _cluster.Run();
            return ListUsageOp.ParseResult(_cluster.FindReply(asked)!.Results[0]);
        }
    }

    [Fact]
    public void The_objects_of_a_deleted_namespace_are_purged_from_every_replica_and_others_remain()
    {
        Acquire(Process);
        for (int i = 0; i < 40; i++)
        {
            _cluster.Write($"o{i}", "x");
        }

        ChangeNamespace(static s => s with { Writers = [], Removal = new NamespaceTrashInfo(0, 0, "") });
        _cluster.RunFor(2000);
        Assert.Equal(41, _cluster.GetContent(0).Split(' ').Length);

        ChangeNamespace(static s => s with { Removal = s.Removal! with { PurgeStartedIn = new Epoch(1) } });
        Epoch deletionEpoch = new(1);
        _cluster.RunFor(5000);
        Assert.All([0, 1, 2], osd => Assert.Equal("other=stays", _cluster.GetContent(osd)));
        Assert.True(_cluster.Primary.LastStats!.TrimmedThrough >= deletionEpoch);
        Assert.DoesNotContain(_cluster.Primary.Reserved, static r => r.Side == ReservationKind.Removal);
    }

    [Fact]
    public void A_new_primary_continues_the_purge()
    {
        Acquire(Process);
        for (int i = 0; i < 40; i++)
        {
            _cluster.Write($"o{i}", "x");
        }

        _cluster.Osds[2].DiskStalled = true;
        ChangeNamespace(static s =>
            s with
            {
                Writers = [],
                Removal = new NamespaceTrashInfo(0, 0, "") { PurgeStartedIn = new Epoch(1) },
            }
        );
        Assert.InRange(_cluster.GetContent(0).Split(' ').Length, 2, 40);
        _cluster.Osds[2].DiskStalled = false;
        _cluster.Down(0, 1, 2);
        _cluster.RunFor(8000);
        Assert.Equal("other=stays", _cluster.GetContent(1));
        Assert.Equal("other=stays", _cluster.GetContent(2));
        Assert.Equal(new Epoch(1), _cluster.Primary.LastStats!.TrimmedThrough);
    }

    /// <summary>Only one PG of an OSD purges at a time, and an object may stay unfound indefinitely.</summary>
    [Fact]
    public void A_PG_that_cannot_remove_an_object_yet_releases_its_reservation()
    {
        Acquire(Process);
        _cluster.Write("a", "x");
        _cluster.Down(2, 0, 1);
        _cluster.Write("a", "y");
        _cluster.MessageFilter = static (_, _, message) => message is not Push;
        _cluster.Down(1, 0);
        _cluster.Up(2, 0, 2);
        _cluster.Run();
        ChangeNamespace(static s =>
            s with
            {
                Writers = [],
                Removal = new NamespaceTrashInfo(0, 0, "") { PurgeStartedIn = new Epoch(1) },
            }
        );
        _cluster.RunFor(3000);
        Assert.Contains("a=y", _cluster.GetContent(0), StringComparison.Ordinal);
        Assert.DoesNotContain(_cluster.Primary.Reserved, static r => r.Side == ReservationKind.Removal);

        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.RunFor(20_000);
        Assert.Equal("other=stays", _cluster.GetContent(0));
        Assert.Equal(new Epoch(1), _cluster.Primary.LastStats!.TrimmedThrough);
    }

    private void Acquire(ulong process) =>
        ChangeNamespace(s =>
            s with
            {
                Writers = [new NamespaceWriter(ClientCaps.Administrator, process, "", 0, _cluster.Map.Epoch.Next)],
            }
        );

    private void ChangeNamespace(Func<NamespaceState, NamespaceState> change)
    {
        var id = new NamespaceId(_cluster.Pg.Pool, _cluster.Namespace);
        _cluster.AdvanceMap(null, m =>
            m with
            {
                Namespaces = m.Namespaces.SetItem(
                    id,
                    change(m.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id))
                ),
            }
        );
        _cluster.Run();
    }
}
