using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Objects.Operations;
using Cairn.Pg.Messages;
using Cairn.Pg.Reservations;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>A volume is written by whom the map names, and removed when the map says so.</summary>
public sealed class NamespaceTests
{
    private const ulong Process = 7; // Of all that the cluster submits.

    private readonly TestCluster _cluster = new(3, 0, 1, 2);

    public NamespaceTests()
    {
        _cluster.Run();
        _cluster.Write("other", "stays");
        _cluster.Namespace = "volume:db";
    }

    [Fact]
    public void A_write_that_waits_in_an_OSD_is_refused_once_another_has_taken_the_volume()
    {
        Assert.Equal(OpStatus.Fenced, _cluster.Write("a", "too early").Status);
        Take(Process);
        Assert.Equal(OpStatus.Ok, _cluster.Write("a", "mine").Status);
        _cluster.Down([1, 2], [0]);
        ulong waiting = _cluster.Submit("a", new WriteFullOp("late"u8.ToArray()));
        ulong sentAgain = _cluster.Resend(99, ageMs: 1000, "a", new AppendOp("later"u8.ToArray()));
        _cluster.Run();
        Assert.Null(_cluster.ReplyTo(waiting));
        Take(8);
        Assert.Equal(OpStatus.Fenced, _cluster.ReplyTo(waiting)?.Status);
        _cluster.Up(1, 0, 1);
        _cluster.Up(2, 0, 1, 2);
        _cluster.RunFor(5000);
        Assert.Equal(OpStatus.Fenced, _cluster.ReplyTo(sentAgain)?.Status);
        Assert.Equal("mine", _cluster.Read("a"));
    }

    /// <summary>What is under way may yet be undone, and who has taken over would have seen what never was.</summary>
    [Fact]
    public void A_PG_tells_what_it_has_when_all_that_came_before_is_on_every_copy()
    {
        Take(Process);
        _cluster.Osds[2].DiskStalled = true;
        ulong write = _cluster.Submit("a", new WriteFullOp("x"u8.ToArray()));
        ulong asked = _cluster.Ask(new ListObjectsOp(null, 10, _cluster.Namespace));
        _cluster.Run();
        Assert.Null(_cluster.ReplyTo(write));
        Assert.Null(_cluster.ReplyTo(asked));
        _cluster.Osds[2].DiskStalled = false;
        _cluster.Run();
        Assert.Equal("a", Assert.Single(_cluster.ReplyTo(asked)!.Results[0].Objects).Name);
    }

    [Fact]
    public void The_objects_of_a_namespace_that_goes_are_removed_from_every_copy_and_others_stay()
    {
        Take(Process);
        for (int i = 0; i < 40; i++)
        {
            _cluster.Write($"o{i}", "x");
        }

        Change(static s => s with { Writers = [], Removal = new NamespaceRemoval(0, 0, "", []) });
        _cluster.RunFor(2000);
        Assert.Equal(41, _cluster.Content(0).Split(' ').Length);

        Change(static s => s with { Removal = s.Removal! with { GoingSince = new Epoch(1) } });
        Epoch going = new(1);
        _cluster.RunFor(5000);
        Assert.All([0, 1, 2], osd => Assert.Equal("other=stays", _cluster.Content(osd)));
        Assert.True(_cluster.Primary.LastStats!.ClearedThrough >= going);
        Assert.DoesNotContain(_cluster.Primary.Reserved, static r => r.Side == ReservationSide.Removal);
    }

    [Fact]
    public void Another_primary_goes_on_with_the_removal()
    {
        Take(Process);
        for (int i = 0; i < 40; i++)
        {
            _cluster.Write($"o{i}", "x");
        }

        _cluster.Osds[2].DiskStalled = true;
        Change(static s => s with { Writers = [], Removal = new NamespaceRemoval(0, 0, "", []) { GoingSince = new Epoch(1) } });
        Assert.InRange(_cluster.Content(0).Split(' ').Length, 2, 40);
        _cluster.Osds[2].DiskStalled = false;
        _cluster.Down(0, 1, 2);
        _cluster.RunFor(8000);
        Assert.Equal("other=stays", _cluster.Content(1));
        Assert.Equal("other=stays", _cluster.Content(2));
        Assert.Equal(new Epoch(1), _cluster.Primary.LastStats!.ClearedThrough);
    }

    /// <summary>Only one PG of an OSD removes at a time, and an object may be unfound for ever.</summary>
    [Fact]
    public void A_PG_that_can_not_remove_an_object_yet_lets_others_have_their_turn()
    {
        Take(Process);
        _cluster.Write("a", "x");
        _cluster.Down(2, 0, 1);
        _cluster.Write("a", "y");
        _cluster.Passes = static (_, _, message) => message is not Push;
        _cluster.Down(1, 0);
        _cluster.Up(2, 0, 2);
        _cluster.Run();
        Change(static s => s with { Writers = [], Removal = new NamespaceRemoval(0, 0, "", []) { GoingSince = new Epoch(1) } });
        _cluster.RunFor(3000);
        Assert.Contains("a=y", _cluster.Content(0), StringComparison.Ordinal);
        Assert.DoesNotContain(_cluster.Primary.Reserved, static r => r.Side == ReservationSide.Removal);

        _cluster.Passes = static (_, _, _) => true;
        _cluster.RunFor(20_000);
        Assert.Equal("other=stays", _cluster.Content(0));
        Assert.Equal(new Epoch(1), _cluster.Primary.LastStats!.ClearedThrough);
    }

    private void Take(ulong process) => Change(s => s with
    {
        Writers = [new NamespaceWriter(ClientCaps.Administrator, process, "", 0, _cluster.Map.Epoch.Next)],
    });

    private void Change(Func<NamespaceState, NamespaceState> change)
    {
        var id = new NamespaceId(_cluster.Pg.Pool, _cluster.Namespace);
        _cluster.NextMap(null, m => m with
        {
            Namespaces = m.Namespaces.SetItem(id, change(m.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id))),
        });
        _cluster.Run();
    }
}
