using System.Text.RegularExpressions;
using Cairn.Backups.Verification;
using Cairn.Volumes.Copying;

namespace Cairn.Backups.Tests;

/// <summary>Damages the backups of a real volume, and lets the service's checks and the next backups deal with it.</summary>
public sealed class DamageTests(BackupFixture cluster) : IClassFixture<BackupFixture>, IAsyncLifetime
{
    private const int Block = SegmentMap.BlockBytes;
    private const long Segment = SegmentMap.Bytes;
    private const int Segments = 3;

    private readonly UnreliableStore _store = new();
    private readonly Random _random = new(1);

    /// <summary>The byte with which each block that is not zero is filled, by the block's offset.</summary>
    private readonly Dictionary<long, byte> _content = [];

    /// <summary>The content of each backup, by its name.</summary>
    private readonly Dictionary<string, Dictionary<long, byte>> _expected = [];

    private VolumeInfo _volume = null!;
    private ChainRecord _record = new();

    private BackupRepository Repository => new(_store, new BackupObjectCodec(key: null));

    private BackupChain Chain => Repository.GetChain(_volume.Id);

    public async ValueTask InitializeAsync() =>
        _volume = await cluster.Pool.CreateAsync($"v{Guid.NewGuid():N}", Segments * Segment, objectSize: 256 << 10);

    public ValueTask DisposeAsync()
    {
        _store.Dispose();
        return ValueTask.CompletedTask;
    }

    [Fact]
    public async Task A_pack_whose_blocks_are_all_unchanged_is_repaired_for_the_older_backups_too()
    {
        await WriteAsync(offset: 0, blocks: 8);
        BackupInfo first = await BackUpAsync();
        FlipBit($"{first.Name}/0.0");
        await CheckAsync();
        Assert.Equal("", _record.VerifiedBackup);

        BackupInfo second = await BackUpAsync();
        await CheckAsync();

        Assert.Empty(_record.DamagedBackups);
        Assert.Equal(second.Name, _record.VerifiedBackup);
        Assert.Empty(await RestoreAsync(first));
    }

    [Fact]
    public async Task A_pack_with_an_overwritten_block_is_not_invented_and_the_next_backup_does_without_it()
    {
        await WriteAsync(offset: 0, blocks: 8);
        BackupInfo first = await BackUpAsync();
        await WriteAsync(offset: Block, blocks: 1);
        await BackUpAsync();
        FlipBit($"{first.Name}/0.0");
        await CheckAsync();

        BackupInfo third = await BackUpAsync();
        await CheckAsync();

        Assert.Equal(2, _record.DamagedBackups.Count);
        Assert.Equal(third.Name, _record.VerifiedBackup);
        Assert.Empty(await RestoreAsync(third));
        Assert.Equal(8 * Block, Assert.Single(await RestoreAsync(first)).Length);
    }

    [Fact]
    public async Task A_check_reads_only_new_packs_and_a_scrub_finds_damage_in_the_old_ones()
    {
        await WriteAsync(offset: 0, blocks: 8);
        BackupInfo first = await BackUpAsync();
        await CheckAsync();
        await WriteAsync(offset: 16 * Block, blocks: 1);
        BackupInfo second = await BackUpAsync();
        FlipBit($"{first.Name}/0.0");

        _store.Reads.Clear();
        await CheckAsync();
        Assert.EndsWith($"{second.Name}/0.0", Assert.Single(_store.Reads, IsPack));

        await CheckAsync(isScrubDue: true);
        Assert.Equal(2, _record.DamagedBackups.Count);
    }

    [Fact]
    public async Task The_packs_of_an_index_that_was_missing_are_read_once_it_is_back()
    {
        await WriteAsync(offset: 0, blocks: 1);
        BackupInfo backup = await BackUpAsync();
        FlipBit($"{backup.Name}/0.0");
        Dictionary<string, byte[]> index = _store.MoveAway("index$");
        await CheckAsync();

        _store.MoveBack(index);
        await CheckAsync();

        Assert.Contains("0.0 is corrupt", Assert.Single(_record.DamagedBackups).Problem);
    }

    [Fact]
    public async Task Backups_that_reuse_the_sequence_numbers_of_removed_ones_are_read()
    {
        await WriteAsync(offset: 0, blocks: 1);
        BackupInfo[] removed = [await BackUpAsync(), await BackUpAsync()];
        await CheckAsync();
        await Repository.RemoveAsync([.. removed.Select(static backup => backup.Id)]);
        BackupInfo[] successors = [await BackUpAsync(), await BackUpAsync(), await BackUpAsync()];
        FlipBit($"{successors[0].Name}/0.0");

        await CheckAsync();

        Assert.Equal(successors.Length, _record.DamagedBackups.Count);
    }

    [Fact]
    public async Task The_newest_verified_backup_does_not_expire_in_favor_of_a_damaged_one()
    {
        // The rule retains the first and the newest backup, and both are damaged.
        BackupInfo[] backups = new BackupInfo[3];
        for (int i = 0; i < backups.Length; i++)
        {
            await WriteAsync(offset: 0, blocks: 1);
            backups[i] = await BackUpAsync();
        }

        FlipBit($"{backups[0].Name}/0.0");
        FlipBit($"{backups[2].Name}/0.0");
        await CheckAsync();

        await new GroupBackup([CreateBackup()]).PruneAsync(new("p", new BackupSchedule(["monthly=1"])), default);

        Assert.Contains(await Chain.ListAsync(default), backup => backup.Id == backups[1].Id);
    }

    [Fact]
    public async Task After_random_damage_a_scrub_names_exactly_the_unrestorable_backups_and_the_next_one_is_intact()
    {
        for (int round = 0; round < 16; round++)
        {
            for (int i = 0; i < 3; i++)
            {
                await WriteAsync((_random.Next(Segments) * Segment) + (_random.Next(24) * Block), _random.Next(1, 8));
            }

            BackupInfo newest = await BackUpAsync();
            await CheckAsync();
            Assert.Equal(newest.Name, _record.VerifiedBackup);
            Assert.Empty(await RestoreAsync(newest));

            DamageRandomFile();
            await CheckAsync(isScrubDue: true);
            List<string> unrestorable = [];
            foreach (BackupInfo backup in await Chain.ListAsync(default))
            {
                if (!await IsIntactAsync(backup))
                {
                    unrestorable.Add(backup.Name);
                }
            }

            Assert.Equal(unrestorable, _record.DamagedBackups.Select(static backup => backup.Name));
        }
    }

    private static bool IsPack(string path) => Regex.IsMatch(path, @"/\d+\.\d+$");

    private VolumeBackup CreateBackup() =>
        new(Chain, cluster.Pool, _volume, "t", new CopyEngine()) { Findings = _record };

    private async Task WriteAsync(long offset, int blocks)
    {
        byte[] data = new byte[blocks * Block];
        for (int i = 0; i < blocks; i++)
        {
            byte value = (byte)_random.Next(1, 256);
            data.AsSpan(i * Block, Block).Fill(value);
            _content[offset + (i * Block)] = value;
        }

        await using Volume volume = await cluster.Pool.OpenAsync(_volume);
        await volume.WriteAsync(offset, data);
    }

    private async Task<BackupInfo> BackUpAsync()
    {
        GroupBackup backup = new([CreateBackup()]) { Policy = "p" };
        BackupResult result = Assert.Single(await backup.RunAsync(default));
        _expected[result.Backup.Name] = new Dictionary<long, byte>(_content);
        return result.Backup;
    }

    private async Task CheckAsync(bool isScrubDue = false)
    {
        VerificationProgress progress = new(caller: null, static (_, _, _) => { });
        _record = await ChainCheck.RunAsync(Chain, _record, isScrubDue, progress, default);
    }

    private void FlipBit(string pathSuffix)
    {
        string path = _store.Objects.Keys.Single(key => key.EndsWith(pathSuffix, StringComparison.Ordinal));
        _store.Objects[path][^1] ^= 1;
    }

    /// <summary>Corrupts or deletes a pack, an index or a manifest.</summary>
    private void DamageRandomFile()
    {
        string[] paths =
        [
            .. _store.Objects.Keys.Where(static path => Regex.IsMatch(path, @"\.(\d+|index|manifest)$")).Order(),
        ];
        string chosen = paths[_random.Next(paths.Length)];
        if (_random.Next(3) == 0)
        {
            _store.Objects.TryRemove(chosen, out _);
            return;
        }

        byte[] stored = _store.Objects[chosen];
        stored[_random.Next(stored.Length)] ^= 1;
    }

    private async Task<bool> IsIntactAsync(BackupInfo backup)
    {
        try
        {
            return (await RestoreAsync(backup)).Count == 0;
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            return false;
        }
    }

    /// <summary>Restores a backup while skipping damage, and asserts that everything outside the lost ranges is right.</summary>
    private async Task<IReadOnlyList<LostRange>> RestoreAsync(BackupInfo backup)
    {
        LostRanges skipped = new();
        Dictionary<long, byte> restored = [];
        await foreach (
            ExtentBatch batch in Repository.CreateSource(backup, startOffset: 0, skipped).ListBatches(default)
        )
        {
            for (int at = 0; at < batch.Data.Length; at += Block)
            {
                restored.Add(batch.Offset + at, batch.Data.Span[at]);
            }
        }

        IReadOnlyList<LostRange> lost = skipped.ToList();
        bool IsLost(long offset) => lost.Any(range => offset >= range.Offset && offset < range.Offset + range.Length);
        Assert.Equal(_expected[backup.Name].Where(block => !IsLost(block.Key)).ToDictionary(), restored);
        return lost;
    }
}
