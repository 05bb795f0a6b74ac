using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests namespace snapshots as they are recorded in the map.</summary>
public sealed class SnapshotTests
{
    private readonly World _world = World.WithOsds(3);

    public SnapshotTests() => _world.CreatePool("vms");

    [Fact]
    public void Namespaces_snapshotted_together_share_one_ID_and_IDs_are_never_reused()
    {
        ChangeResult first = Create("a", "b");
        Assert.Equal(CommandStatus.Ok, first.Status);
        Assert.True(_world.Map.GetSnapshots(1, "a").Contains(first.Snapshot));
        Assert.True(_world.Map.GetSnapshots(1, StripeNamespace.GetName("b")).Contains(first.Snapshot));
        Assert.Equal(_world.Map.Epoch, _world.Map.LastSnapshotEpoch);
        Assert.True(_world.Map.GetSnapshots(1, "c").IsEmpty);

        Remove("a", first.Snapshot);
        Remove("b", first.Snapshot);
        Assert.Empty(_world.Map.Snapshots);
        Assert.True(Create("a").Snapshot > first.Snapshot);
    }

    /// <summary>
    /// The default namespace holds plain objects, and its stripes namespace holds the stripes of large files.
    /// </summary>
    [Fact]
    public void The_default_namespace_supports_snapshots_like_any_other()
    {
        ChangeResult created = Create("");
        Assert.Equal(CommandStatus.Ok, created.Status);
        Assert.True(_world.Map.GetSnapshots(1, "").Contains(created.Snapshot));
        Assert.True(_world.Map.GetSnapshots(1, StripeNamespace.GetName("")).Contains(created.Snapshot));
    }

    [Fact]
    public void Two_concurrent_requests_create_two_snapshots()
    {
        IReadOnlyList<ChangeResult> results = _world.Apply(
            _world.Change(CreateSnapshotCommand("a")),
            _world.Change(CreateSnapshotCommand("a"))
        );
        Assert.Equal([1ul, 2ul], results.Select(static r => r.Snapshot));
        Assert.Equal([1ul, 2ul], _world.Map.GetSnapshots(1, "a").All.Select(static s => s.Id));
    }

    [Fact]
    public void A_range_query_finds_snapshots_after_its_start_and_up_to_its_end()
    {
        Create("a");
        Create("b");
        Create("a");
        SnapshotSet set = _world.Map.GetSnapshots(1, "a"); // 1 and 3.
        Assert.True(set.HasAnyInRange(0, 1));
        Assert.False(set.HasAnyInRange(1, 2));
        Assert.True(set.HasAnyInRange(2, 3));
        Assert.True(set.HasAnyInRange(1, ulong.MaxValue));
        Assert.False(set.HasAnyInRange(3, ulong.MaxValue));
    }

    [Fact]
    public void A_pool_stays_marked_for_trimming_until_every_PG_has_reported_completion()
    {
        ulong id = Create("a").Snapshot;
        Assert.Empty(_world.Map.SnapshotTrims);
        Remove("a", id + 1);
        Assert.Empty(_world.Map.SnapshotTrims); // That snapshot did not exist.
        Remove("a", id);
        uint since = _world.Map.SnapshotTrims[1].Value;
        Assert.Equal(_world.Map.Epoch.Value, since);

        PgView[] pgs = [.. Enumerable.Range(0, 8).Select(i => CreateView((uint)i, since))];
        Assert.Empty(TrimCompletionDetector.Evaluate(_world.Map, () => [.. pgs[1..], CreateView(0, since - 1)]));
        Assert.Empty(TrimCompletionDetector.Evaluate(_world.Map, () => [.. pgs[1..], CreateView(0, null)]));
        Assert.Empty(
            TrimCompletionDetector.Evaluate(_world.Map with { Pools = _world.Map.Pools.Clear() }, static () => [])
        );
        SnapshotsTrimmed done = Assert.Single(TrimCompletionDetector.Evaluate(_world.Map, () => pgs));
        ulong other = Create("a").Snapshot;
        Remove("a", other);
        _world.Apply(new Change { SnapshotsTrimmed = done });
        Assert.NotEmpty(_world.Map.SnapshotTrims); // Another snapshot was removed in the meantime.
        _world.Apply(
            new Change
            {
                SnapshotsTrimmed = new SnapshotsTrimmed { Pool = 1, Through = _world.Map.Epoch.Value },
            }
        );
        Assert.Empty(_world.Map.SnapshotTrims);
    }

    [Fact]
    public void A_trashed_namespace_cannot_be_snapshotted_and_removal_deletes_its_snapshots()
    {
        Create("a");
        _world.StartPurge(new(1, "a"));
        Assert.Equal(CommandStatus.Refused, Create("a").Status);
        Assert.False(_world.Map.GetSnapshots(1, "a").IsEmpty);
        _world.Apply(
            new Change
            {
                NamespacesRemoved = new NamespacesRemoved { Pool = 1, Through = _world.Map.Epoch.Value },
            }
        );
        Assert.Empty(_world.Map.Snapshots);

        Create("b");
        Remove("b", Create("b").Snapshot);
        _world.Command(
            new Command
            {
                PoolRemove = new PoolRemove { Name = "vms", ConfirmName = "vms" },
            }
        );
        Assert.Empty(_world.Map.Snapshots);
        Assert.Empty(_world.Map.SnapshotTrims);
    }

    [Fact]
    public void Invalid_commands_change_nothing()
    {
        OsdMap before = _world.Map;
        Assert.Equal(CommandStatus.Invalid, Create().Status);
        Assert.Equal(CommandStatus.Invalid, Create("a", new string('n', 257)).Status);
        Assert.Equal(
            CommandStatus.NotFound,
            _world
                .Command(
                    new Command
                    {
                        SnapshotCreate = new SnapshotCreate
                        {
                            Namespaces =
                            {
                                new NamespaceName { Pool = 9, Namespace = "a" },
                            },
                        },
                    }
                )
                .Status
        );
        Assert.Equal(
            CommandStatus.Invalid,
            _world.Command(new Command { SnapshotRemove = new SnapshotRemove() }).Status
        );
        Assert.Same(before, _world.Map);
    }

    /// <summary>An incremental lists only the added and removed snapshots, regardless of the total.</summary>
    [Fact]
    public void Adding_a_snapshot_costs_few_bytes_regardless_of_how_many_exist()
    {
        var id = new NamespaceId(1, "a");
        SnapshotSet set = SnapshotSet.Empty;
        for (ulong i = 1; i <= 20_000; i++)
        {
            set = i % 1000 == 0 || i < 1000 ? set.With(new Snapshot(i * 3, (long)i * 3_600_000)) : set;
        }

        OsdMap map = _world.Map with { Snapshots = _world.Map.Snapshots.Add(id, set), NewestSnapshot = 60_000 };
        OsdMap next = (
            map with
            {
                Snapshots = map.Snapshots.SetItem(id, set.With(new Snapshot(60_001, 1))),
            }
        ).AsSuccessorOf(map);
        Assert.InRange(OsdMapIncremental.FromDiff(map, next).Encode().Length, 1, 150);
    }

    private static PgView CreateView(uint seed, uint? trimmedThrough)
    {
        PgStat? stat = trimmedThrough is { } through ? new PgStat { SnapshotsTrimmedThrough = through } : null;
        return new PgView(
            new PgId(1, seed),
            stat,
            "",
            default,
            new PgMapping([], OsdId.NoPrimary, [], OsdId.NoPrimary)
        );
    }

    private static Command CreateSnapshotCommand(params string[] namespaces) =>
        new()
        {
            SnapshotCreate = new SnapshotCreate
            {
                Namespaces = { namespaces.Select(static n => new NamespaceName { Pool = 1, Namespace = n }) },
            },
        };

    private static Command CreateRemoveCommand(string ns, ulong id) =>
        new()
        {
            SnapshotRemove = new SnapshotRemove
            {
                Namespace = new NamespaceName { Pool = 1, Namespace = ns },
                Snapshots = { id },
            },
        };

    private ChangeResult Create(params string[] namespaces) => _world.Command(CreateSnapshotCommand(namespaces));

    private void Remove(string ns, ulong id) =>
        Assert.Equal(CommandStatus.Ok, _world.Command(CreateRemoveCommand(ns, id)).Status);
}
