using Cairn.Volumes.Copying;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Backups.Tests;

public sealed class BackupScheduleTests
{
    private const long Hour = 3_600_000;
    private const long Midnight = 20_000 * 24 * Hour;

    [Fact]
    public void The_newest_backup_is_kept_even_if_its_period_has_an_earlier_one() =>
        Assert.Equal(
            [0, 25],
            new BackupSchedule(["daily=2"]).FindExpired<long>([0, 24, 25, 48, 49], static hours =>
                Midnight + (hours * Hour)
            )
        );

    [Theory]
    [InlineData(9, 9, false)] // The first backup was named while the target looked empty.
    [InlineData(1, 9, true)] // The clock was ahead.
    [InlineData(9, 1, true)] // The first backup is from a lost cluster.
    public void The_backup_of_the_newest_snapshot_is_kept_whatever_its_name(long snapshot, long hours, bool expires)
    {
        BackupInfo first = CreateBackup(sequence: 1, snapshot, hours);
        BackupInfo[] backups = [first, CreateBackup(sequence: 2, snapshot: 5, hours: 5)];

        BackupInfo[] expired = new BackupSchedule(["hourly=1"]).FindExpiredBackups(backups, "policy");

        Assert.Equal(expires, expired.Contains(first));

        static BackupInfo CreateBackup(int sequence, long snapshot, long hours)
        {
            StartRecord record = new()
            {
                Policy = "policy",
                SnapshotId = snapshot,
                CreatedUnixMs = Midnight + (hours * Hour),
            };
            return new BackupInfo($"0123456789abcdef-{sequence:d8}-00000000", IsComplete: true) { Record = record };
        }
    }

    [Fact]
    public void A_canceled_run_is_repeated_only_in_the_next_period()
    {
        BackupSchedule schedule = new(["hourly=3"]);
        StatusRecord status = new() { SuccessUnixMs = Midnight, CanceledUnixMs = Midnight + Hour };

        Assert.False(schedule.IsDue(status, Midnight + (2 * Hour) - 1));
        Assert.True(schedule.IsDue(status, Midnight + (2 * Hour)));
    }

    [Fact]
    public void A_clock_that_was_years_ahead_neither_stops_backups_nor_expires_them()
    {
        BackupSchedule schedule = new(["hourly=3"]);
        const long Future = Midnight + (100_000 * Hour);

        Assert.True(
            schedule.IsDue(
                new()
                {
                    SuccessUnixMs = Future,
                    FailureUnixMs = Future,
                    Failures = 9,
                },
                Midnight
            )
        );
        Assert.Empty(schedule.FindExpired([Midnight, Future, Midnight + Hour], static time => time));
    }

    [Fact]
    public void A_failed_backup_is_retried_within_a_quarter_of_an_hour_but_not_at_once()
    {
        BackupSchedule schedule = new(["daily=1"]);
        StatusRecord status = new() { FailureUnixMs = Midnight, Failures = 1000 };

        Assert.False(schedule.IsDue(status, Midnight + 60_000));
        Assert.True(schedule.IsDue(status, Midnight + (Hour / 4)));
    }

    [Fact]
    public async Task A_step_is_followed_by_a_pause_in_proportion_to_its_duration()
    {
        FakeTimeProvider time = new();
        Pacer pace = new(10, time);
        Task<int> StepAsync()
        {
            time.Advance(TimeSpan.FromMilliseconds(100));
            return Task.FromResult(0);
        }

        await pace.RunAsync(StepAsync, default);
        long endedAt = time.GetTimestamp();
        Task<long> next = pace.RunAsync(() => Task.FromResult(time.GetTimestamp()), default);
        time.Advance(TimeSpan.FromMilliseconds(899));
        time.Advance(TimeSpan.FromMilliseconds(1));

        Assert.Equal(TimeSpan.FromMilliseconds(900), time.GetElapsedTime(endedAt, await next));
    }
}
