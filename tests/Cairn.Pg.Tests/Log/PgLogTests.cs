using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Log;

namespace Cairn.Pg.Tests.Log;

public sealed class PgLogTests
{
    private static readonly ObjectId s_id = new(1, "", "a");

    // A repair compares the version of the copies with that of the latest change: a refused write must not stop it for ever.
    [Fact]
    public void A_write_that_changed_nothing_is_not_the_latest_change_of_its_object()
    {
        PgLog log = new();
        log.Append(Entry(LogEntryKind.Modify, 1));
        log.Append(Entry(LogEntryKind.Noop, 2));
        Assert.True(log.TryFindLatestChange(s_id, out LogEntry? latest));
        Assert.Equal(1UL, latest.Version.Version);
    }

    [Fact]
    public void A_deleted_object_stays_deleted_when_a_write_to_it_is_refused()
    {
        PgLog log = new();
        log.Append(Entry(LogEntryKind.Delete, 1));
        log.Append(Entry(LogEntryKind.Noop, 2));
        Assert.True(log.TryFindLatestChange(s_id, out LogEntry? latest));
        Assert.True(latest.IsDelete);
    }

    /// <summary>A request that is not in the log was never made if it is younger than any that was forgotten.</summary>
    [Fact]
    public void It_is_known_how_old_the_requests_are_that_were_forgotten()
    {
        PgLog log = new();
        for (ulong version = 1; version <= 200; version++)
        {
            log.Now = new PgTime((long)version * 1000, 0);
            log.Append(Entry(LogEntryKind.Modify, version));
            if (log.Count >= 15 && log.TrimTo(log.VersionAt(4), dupsTracked: 30) is { Version: var forgotten })
            {
                long ageMs = (long)(version - forgotten) * 1000;
                Assert.False(log.RemembersAllSince(ageMs));
                Assert.True(log.RemembersAllSince(ageMs * 3 / 4));
            }

            Assert.Equal(version < 35, log.RemembersAllSince(long.MaxValue / 2));
        }
    }

    private static LogEntry Entry(LogEntryKind kind, ulong version) =>
        new(kind, s_id, new Eversion(new Epoch(1), version), Eversion.Zero, default, 0);
}
