using Cairn.Cli.Volumes;
using Cairn.Volumes;

namespace Cairn.Cli.Tests.Volumes;

public sealed class VolumeViewTests
{
    private static readonly VolumeInfo Db = new()
    {
        Id = new('a', 32),
        Name = "db",
        Pool = "vms",
        Size = 4096,
        ObjectSize = 4 << 20,
    };
    private static readonly VolumeUser Runner = new(
        "client.a",
        "host1",
        "cairn[1]",
        DateTimeOffset.UnixEpoch,
        0,
        true,
        true,
        true
    );
    private static readonly VolumeSnapshot Monday = new()
    {
        Id = 1,
        Name = "monday",
        Volume = Db,
        Created = DateTimeOffset.UnixEpoch,
    };

    [Theory]
    [InlineData(VolumeOperation.None, false, "ok")]
    [InlineData(VolumeOperation.Import, true, "unavailable: being imported")]
    [InlineData(VolumeOperation.Import, false, "unavailable: import unfinished")]
    [InlineData(VolumeOperation.ImportDiff, false, "unavailable: diff import unfinished")]
    [InlineData(VolumeOperation.Restore, true, "unavailable: being restored")]
    [InlineData(VolumeOperation.Shrink, false, "shrink unfinished")]
    public void The_state_shows_whether_an_operation_is_running(
        VolumeOperation operation,
        bool isRunning,
        string expected
    ) =>
        Assert.Equal(
            expected,
            GetState(new(Db with { Operation = operation, Users = isRunning ? [Runner] : [] }, null))
        );

    [Fact]
    public void The_state_shows_damage_and_a_wait_that_the_map_does_not_explain()
    {
        Assert.Equal("damaged: no parent", GetState(new(Db with { Damage = "no parent" }, null)));
        Assert.Equal("waiting: an OSD is full", GetState(new(Db with { WaitReason = "an OSD is full" }, null)));
    }

    [Theory]
    [InlineData(null, "SIZE USED RETENTION", "4.0 KiB unknown manual")]
    [InlineData(8192L, "SIZE USED RETENTION", "4.0 KiB 8.0 KiB manual")]
    public void The_space_of_a_snapshot_is_shown_or_called_unknown(long? held, string header, string row)
    {
        string output = string.Join('\n', SnapshotView.Format([SnapshotView.From(Monday, held)]));
        ErrorAssert.Mentions(string.Join(' ', output.Split(' ', StringSplitOptions.RemoveEmptyEntries)), header, row);
    }

    [Fact]
    public void The_result_of_a_restore_has_the_name_that_the_volume_has_afterward() =>
        Assert.Equal(
            "vms/renamed",
            RestoreResultView.From(Db with { Name = "renamed", Snapshot = "undo" }, Monday, null).Volume
        );

    [Fact]
    public void Snapshot_times_have_a_zone() =>
        Assert.Matches(@"T\d\d:\d\d:\d\d[+-]\d\d:\d\d$", Admin.UnitFormatter.FormatTimestamp(1));

    private static string GetState(Admin.Volumes.VolumeReport report) => VolumeView.From(report).State;
}
