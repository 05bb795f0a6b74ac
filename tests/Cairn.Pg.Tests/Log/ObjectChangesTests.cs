using System.Buffers;
using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Pg.Log;
using Cairn.Pg.Storage;
using Cairn.Simulation.Stores;
using static Cairn.Pg.Tests.Log.LogMergerTests;

namespace Cairn.Pg.Tests.Log;

public sealed class ObjectChangesTests
{
    private static readonly PgId Pg = new(1, 0);

    /// <summary>
    /// For any sequence of changes, applying the logged ranges of the newer version to the older one yields the newer
    /// one.
    /// </summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public void The_logged_changes_turn_any_older_version_into_the_newest(int seed)
    {
        var random = new Random(seed);
        var content = ImmutableSortedDictionary<PgId, ModelCollection>.Empty.Add(Pg, ModelCollection.Empty);
        var log = new PgLog();
        List<ModelObject?> versions = [null];
        int partial = 0;
        for (ulong version = 1; version <= 300; version++)
        {
            ModelObject? before = versions[^1];
            Eversion prior = before?.Version ?? Eversion.Zero;
            StoreTransaction changes = CreateRandomChange(random, V(1, version), before is not null);
            content = TransactionApplier.Apply(content, Pg, changes);
            ModelObject? after = content[Pg].Objects.GetValueOrDefault(Id("a"));
            log.Append(
                new LogEntry(
                    after is null ? LogEntryKind.Delete : LogEntryKind.Modify,
                    Id("a"),
                    V(1, version),
                    prior,
                    default,
                    0
                )
                {
                    Changes = ObjectChanges.FromTransaction(changes),
                }
            );
            versions.Add(after);
            int older = random.Next(Math.Max(0, versions.Count - 20), versions.Count);
            if (after is null || versions[older] is not { } copy)
            {
                continue;
            }

            ObjectChanges found = log.GetChangesBetween(Id("a"), copy.Version, after.Version);
            if (!found.IsAll)
            {
                partial++;
                Assert.Equal(after.ComputeFingerprint(), Merge(copy, after, found).ComputeFingerprint());
            }
        }

        Assert.InRange(partial, 50, 300);
    }

    [Fact]
    public void Changes_are_unknown_before_the_log_tail_or_across_an_entry_without_details()
    {
        var log = new PgLog();
        log.Append(CreateEntry(1, 0, new DataRange(0, 9)));
        log.Append(CreateEntry(2, 1, new DataRange(5, 7)));
        log.Append(CreateEntry(3, 2, new DataRange(6, 8)));
        log.Append(CreateEntry(4, 3) with { Changes = ObjectChanges.All });
        log.Append(CreateEntry(5, 4, new DataRange(1, 2)));
        Assert.Equal([new DataRange(5, 8)], log.GetChangesBetween(Id("a"), V(1, 1), V(1, 3)).Data);
        Assert.True(log.GetChangesBetween(Id("a"), V(1, 1), V(1, 5)).IsAll);
        Assert.True(log.GetChangesBetween(Id("b"), V(1, 1), V(1, 3)).IsAll);
        Assert.True(log.GetChangesBetween(Id("a"), V(1, 9), V(1, 3)).IsAll);
        log.TrimTo(V(1, 2), new PgOptions { DupsTracked = 10 }, new Maps.Epoch(1));
        Assert.True(log.GetChangesBetween(Id("a"), V(1, 1), V(1, 3)).IsAll);
        Assert.Equal([new DataRange(6, 8)], log.GetChangesBetween(Id("a"), V(1, 2), V(1, 3)).Data);
    }

    [Fact]
    public void An_entry_round_trips_with_its_changes()
    {
        LogEntry entry = CreateEntry(7, 3, new DataRange(4096, 8192), new DataRange(1 << 20, DataRange.Unbounded));
        byte[] bytes = Encode(entry);
        var reader = new ByteReader(bytes);
        Assert.Equal(entry, PgCodec.ReadLogEntry(ref reader));
        reader.EnsureFullyConsumed();
    }

    /// <summary>An object and its snapshots are one unit, so a change to the snapshots must not be ignored.</summary>
    [Fact]
    public void Changes_that_only_a_newer_release_supports_are_rejected() =>
        Assert.Throws<MalformedDataException>(static () =>
        {
            var reader = new ByteReader([8, 0]);
            ObjectChangesCodec.ReadChanges(ref reader);
        });

    private static LogEntry CreateEntry(ulong version, ulong prior, params DataRange[] data) =>
        Modify("a", 1, version, prior == 0 ? default : V(1, prior)) with
        {
            Changes = new ObjectChanges(data, false, true),
        };

    private static byte[] Encode(LogEntry entry)
    {
        var buffer = new ArrayBufferWriter<byte>();
        PgCodec.Write(new ByteWriter(buffer), entry);
        return buffer.WrittenSpan.ToArray();
    }

    private static StoreTransaction CreateRandomChange(Random random, Eversion version, bool exists)
    {
        ObjectId id = Id("a");
        var changes = new StoreTransaction();
        int steps = random.Next(1, 4) * random.Next(1, 6);
        for (int i = 0; i < steps; i++)
        {
            ulong offset = (ulong)random.Next(200);
            byte[] data = new byte[random.Next(1, 30)];
            random.NextBytes(data);
            changes.Add(
                random.Next(12) switch
                {
                    0 => new TruncateData(id, offset),
                    1 => new ZeroData(id, offset, (ulong)data.Length),
                    2 => new SetXattr(id, $"x{random.Next(3)}", data),
                    3 => new RemoveXattr(id, $"x{random.Next(3)}"),
                    4 => new SetOmap(id, $"k{random.Next(3)}", data),
                    5 => new TouchObject(id),
                    _ => new WriteData(id, offset, data),
                }
            );
        }

        if (exists && random.Next(25) == 0)
        {
            changes = new StoreTransaction().Add(new RemoveObject(id));
            return random.Next(2) == 0
                ? changes
                : changes.Add(new WriteData(id, 3, new byte[] { 1 })).Add(new SetVersion(id, version, 0));
        }

        return changes.Add(new SetVersion(id, version, 0));
    }

    private static ModelObject Merge(ModelObject older, ModelObject newer, ObjectChanges changes)
    {
        ModelObject merged = older.Truncate((ulong)newer.Data.Length) with { Version = newer.Version };
        foreach (DataRange range in changes.Data.Where(r => r.From < (ulong)newer.Data.Length))
        {
            merged = merged.Write(
                range.From,
                newer.Data.AsSpan((int)range.From..(int)Math.Min(range.To, (ulong)newer.Data.Length))
            );
        }

        return merged with
        {
            Xattrs = changes.HasXattrs ? newer.Xattrs : merged.Xattrs,
            Omap = changes.HasOmap ? newer.Omap : merged.Omap,
        };
    }
}
