using System.Collections.Immutable;
using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Tests;

public sealed class NamespaceTests
{
    private const string Volume = "volume:db";

    private static readonly Epoch LockedIn = new(12);

    private readonly OsdMap _map = TestMapBuilder.Build(1, 3, 1).WithPool(1, 8);

    [Theory]
    [InlineData("client.a", 7, 12, false)]
    [InlineData("client.a", 7, 15, false)]
    [InlineData("client.a", 7, 11, true)] // Sent before it locked the volume.
    [InlineData("client.a", 8, 12, true)] // Another process of the same client.
    [InlineData("client.b", 7, 12, true)]
    public void Only_the_process_that_holds_the_lock_can_write_a_volume(
        string entity,
        ulong incarnation,
        uint sentIn,
        bool isFenced
    ) =>
        Assert.Equal(
            isFenced,
            CreateMap(Volume, CreateWriter("client.a", 7))
                .GetFenceReason(1, Volume, entity, incarnation, new Epoch(sentIn))
                is not null
        );

    [Fact]
    public void An_unlocked_volume_rejects_all_writers_and_other_namespaces_accept_all()
    {
        Assert.NotNull(_map.GetFenceReason(1, Volume, "client.admin", 7, LockedIn));
        Assert.NotNull(_map.GetFenceReason(1, StripeNamespace.GetName(Volume), "client.admin", 7, LockedIn));
        Assert.Null(_map.GetFenceReason(1, "n", "client.admin", 7, LockedIn));
        Assert.Null(_map.GetFenceReason(1, "", "client.admin", 7, LockedIn));
    }

    [Fact]
    public void Any_namespace_can_be_locked_and_the_lock_covers_its_stripes()
    {
        OsdMap map = CreateMap("n", CreateWriter("client.a", 7), CreateWriter("client.b", 8));
        Assert.Null(map.GetFenceReason(1, "n", "client.b", 8, LockedIn));
        Assert.Null(map.GetFenceReason(1, StripeNamespace.GetName("n"), "client.b", 8, LockedIn));
        Assert.Contains(
            "client.a:7",
            map.GetFenceReason(1, StripeNamespace.GetName("n"), "client.c", 9, LockedIn),
            StringComparison.Ordinal
        );
        Assert.Null(map.GetFenceReason(2, "n", "client.c", 9, LockedIn));
    }

    [Fact]
    public void A_trashed_namespace_rejects_writes_and_is_purged_only_when_the_map_marks_it()
    {
        var id = new NamespaceId(1, "n");
        NamespaceState trashed = new(id) { Removal = new NamespaceTrashInfo(100, 0, "") };
        OsdMap map = _map with { Namespaces = _map.Namespaces.Add(id, trashed) };
        Assert.NotNull(map.GetFenceReason(1, "n", "client.a", 7, LockedIn));
        Assert.False(map.IsNamespacePurging(1, "n"));
        Assert.Equal(Epoch.None, map.GetLastPurgeEpoch(1));

        NamespaceState purging = trashed with { Removal = trashed.Removal! with { PurgeStartedIn = LockedIn } };
        map = map with { Namespaces = map.Namespaces.SetItem(id, purging) };
        Assert.True(map.IsNamespacePurging(1, "n"));
        Assert.True(map.IsNamespacePurging(1, StripeNamespace.GetName("n")));
        Assert.Equal(LockedIn, map.GetLastPurgeEpoch(1));
        Assert.Equal(Epoch.None, map.GetLastPurgeEpoch(2));
    }

    private OsdMap CreateMap(string ns, params ImmutableArray<NamespaceWriter> writers)
    {
        var id = new NamespaceId(1, ns);
        return _map with
        {
            Namespaces = _map.Namespaces.Add(id, new NamespaceState(id) { Generation = LockedIn, Writers = writers }),
        };
    }

    private static NamespaceWriter CreateWriter(string entity, ulong incarnation) =>
        new(entity, incarnation, "host1", 0, LockedIn);
}
