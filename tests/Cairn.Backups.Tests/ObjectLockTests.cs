using System.Text;
using Cairn.Backups.Locking;
using Cairn.Backups.Stores;
using Google.Protobuf;

namespace Cairn.Backups.Tests;

/// <summary>Tests that the locks of shared data outlast an intruder, with a bucket whose clock the test advances.</summary>
public sealed class ObjectLockTests : IAsyncLifetime
{
    private const string ChainId = "0123456789abcdef";
    private const string First = "00000001-00000000";
    private const string Second = "00000002-00000000";

    private static readonly LockRule Rule = new() { Days = 30, IsCompliance = true };

    private readonly LockedBucket _bucket = new(Rule);
    private readonly BackupObjectCodec _codec = new(key: null);
    private int _tamperReports;

    private BackupChain Chain => new(_bucket, _codec, ChainId);

    /// <summary>The second backup shares segment 0 of the first, which is then removed with its segment 1.</summary>
    public async ValueTask InitializeAsync()
    {
        await _bucket.WriteAsync(
            BackupRepository.Header,
            Encoding.ASCII.GetBytes(BackupRepository.FormatHeader(_codec)),
            default
        );
        await Chain.StartAsync(First, new StartRecord { Size = 2L * SegmentMap.Bytes }, default);
        SegmentObjects shared = await WriteSegmentAsync(0);
        await Chain.WriteManifestAsync(First, [shared, await WriteSegmentAsync(1)], default);
        await Chain.FinishAsync(First, default);

        await Chain.StartAsync(Second, new StartRecord { Size = SegmentMap.Bytes, Parent = First }, default);
        await Chain.WriteManifestAsync(Second, [shared], default);
        await Chain.FinishAsync(Second, default);

        await Chain.RemoveAsync(First, default);
        await Chain.CollectAsync(default);
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    [Fact]
    public async Task A_backup_survives_an_intruder_long_after_its_data_was_written_and_unneeded_data_does_not()
    {
        await RunServiceAsync(days: 100);
        DateTimeOffset beforeAttack = _bucket.Now;

        _bucket.Attack(TimeSpan.FromSeconds(1));
        _bucket.Advance(TimeSpan.FromDays(19));
        await RewindAsync(beforeAttack);

        await AssertRestorableAsync();
        StoredVersion[] unneeded = await _bucket
            .ListVersionsAsync($"data/{ChainId}/{First}/1.0", default)
            .SingleAsync();
        Assert.DoesNotContain(unneeded, version => !version.IsDeleteMarker && version.Written <= beforeAttack);

        RewindResult repeated = await RewindAsync(beforeAttack);
        Assert.Equal((0, 0), (repeated.Reinstated, repeated.Hidden));
    }

    [Fact]
    public async Task The_original_of_an_overwritten_pack_stays_locked_and_the_change_is_noticed()
    {
        DateTimeOffset beforeAttack = _bucket.Now;
        _bucket.Advance(TimeSpan.FromSeconds(1));
        await _bucket.WriteAsync($"data/{ChainId}/{First}/0.0", new byte[100], default);

        await RunServiceAsync(days: 100);

        Assert.Equal(1, _tamperReports);
        StoredVersion[] versions = await _bucket
            .ListVersionsAsync($"data/{ChainId}/{First}/0.0", default)
            .SingleAsync();
        Assert.Contains(versions, version => version.Written == beforeAttack);
    }

    [Fact]
    public async Task Locks_are_extended_once_in_a_third_of_their_period()
    {
        await ExtendAsync();
        int requestsPerPass = _bucket.LockRequests;

        await RunServiceAsync(days: 30);

        Assert.Equal(4 * requestsPerPass, _bucket.LockRequests);
    }

    [Fact]
    public async Task Forged_records_do_not_keep_the_locks_from_being_extended()
    {
        for (int day = 0; day < 60; day++)
        {
            _bucket.Advance(TimeSpan.FromDays(1));
            LockRecord forged = new() { StartedUnixMs = _bucket.Now.ToUnixTimeMilliseconds(), Rule = Rule };
            foreach (string path in new[] { "locks", $"backups/{ChainId}/locks" })
            {
                await _bucket.WriteAsync(path, _codec.Encode(path, forged.ToByteArray()), default);
            }

            await ExtendAsync();
        }

        Assert.True(await _bucket.IsLockedAsync($"data/{ChainId}/{First}/0.0", _bucket.Now.AddDays(20), default));
    }

    [Fact]
    public async Task A_salvage_undoes_overwrites_and_deletions_whose_times_are_forged()
    {
        _bucket.Attack(TimeSpan.Zero);

        Assert.Empty((await RewindAsync(time: null)).Problems);

        using BackupRepository repository = new(_bucket, _codec);
        List<BackupVerification> verified = await repository.VerifyAsync([]).ToListAsync();
        Assert.Equal(["", ""], verified.Select(static result => result.Problem));
    }

    [Fact]
    public async Task A_rewind_to_a_time_before_the_target_changes_nothing()
    {
        BackupException refusal = await Assert.ThrowsAsync<BackupException>(() =>
            RewindAsync(_bucket.Now.AddYears(-1))
        );

        Assert.Equal(ErrorCode.NotFound, refusal.Code);
        await AssertRestorableAsync();
    }

    private Task<RewindResult> RewindAsync(DateTimeOffset? time) =>
        new TargetRewinder(_bucket, _codec, time, isDryRun: false).RunAsync(default);

    private Task<TimeSpan> ExtendAsync()
    {
        LockKeeper keeper = new(_bucket, _codec, Rule) { OnTamperedAsync = () => Task.FromResult(++_tamperReports) };
        return keeper.ExtendIfDueAsync(Chain, default);
    }

    private async Task RunServiceAsync(int days)
    {
        for (int day = 0; day < days; day++)
        {
            _bucket.Advance(TimeSpan.FromDays(1));
            await ExtendAsync();
        }
    }

    private async Task AssertRestorableAsync()
    {
        using BackupRepository repository = new(_bucket, _codec);
        BackupVerification verified = await repository.VerifyAsync([]).SingleAsync();
        Assert.Equal((Second, ""), (verified.Backup.Name, verified.Problem));
    }

    private async Task<SegmentObjects> WriteSegmentAsync(long number)
    {
        SegmentIndex index = new()
        {
            Packs =
            {
                new SegmentIndex.Types.Pack { Owner = First, Blocks = 1 },
            },
            Extents = { new SegmentIndex.Types.Extent { Count = 1 } },
        };
        await Chain.EncodePack(First, number, number: 0, new byte[SegmentMap.BlockBytes])(default);
        await Chain.WriteIndexAsync(First, number, index, default);
        return SegmentObjects.From(number, First, index);
    }
}
