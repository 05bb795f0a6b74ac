using System.Collections.Concurrent;
using System.Security.Cryptography;
using System.Text.RegularExpressions;
using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Copying;
using Google.Protobuf;

namespace Cairn.Backups.Tests;

/// <summary>Backs up real volumes to a target in memory, and interrupts that at every request.</summary>
public sealed class BackupChainTests(BackupFixture cluster) : IClassFixture<BackupFixture>, IAsyncLifetime
{
    private const long Segment = SegmentMap.Bytes;

    /// <summary>
    /// A simulated disk copies an entire object for each write, but a backup looks for each object of the volume.
    /// </summary>
    private const int ObjectSize = 256 << 10;

    private readonly ConcurrentDictionary<string, byte[]> _objects = new();
    private readonly Random _random = new(1);

    /// <summary>The first byte of each block that is not zero. A block is filled with that byte.</summary>
    private readonly SortedDictionary<long, byte> _content = [];

    /// <summary>The content at each snapshot, by name.</summary>
    private readonly Dictionary<string, KeyValuePair<long, byte>[]> _expected = [];

    private VolumeInfo _volume = null!;

    private VolumePool Pool => cluster.Pool;

    public async ValueTask InitializeAsync() =>
        _volume = await Pool.CreateAsync($"v{Guid.NewGuid():N}", 3 * Segment, ObjectSize);

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    [Fact]
    public async Task A_backup_is_refused_until_a_loss_is_acknowledged_and_then_reads_the_whole_volume_once()
    {
        await WriteAsync();
        BackupResult first = Assert.Single(await BackUpAsync());
        await RecordLossAsync();

        VolumeException refusal = await Assert.ThrowsAsync<VolumeException>(() => BackUpAsync());
        ErrorAssert.Is(ErrorCode.DataCorrupt, refusal, "cairn loss ack");
        await AcknowledgeLossAsync();

        Assert.Equal(first.ReadBytes, Assert.Single(await BackUpAsync()).ReadBytes);
        Assert.Equal(0, Assert.Single(await BackUpAsync()).ReadBytes);
        await CheckAsync();
    }

    [Fact]
    public async Task A_backup_that_began_before_an_acknowledged_loss_is_neither_completed_nor_resumed()
    {
        await WriteAsync();
        Lazy<Task> loss = new(LoseAndAcknowledgeAsync);

        VolumeException refusal = await Assert.ThrowsAsync<VolumeException>(() =>
            BackUpAsync(_ => _objects.IsEmpty ? Task.CompletedTask : loss.Value)
        );

        ErrorAssert.Is(ErrorCode.DataCorrupt, refusal, "start it again");
        Assert.False(Assert.Single(await BackUpAsync()).IsResumed);
        await CheckAsync();

        async Task LoseAndAcknowledgeAsync()
        {
            await RecordLossAsync();
            await AcknowledgeLossAsync();
        }
    }

    [Fact]
    public async Task Backups_follow_writes_discards_resizes_and_restores_and_survive_the_removal_of_any_others()
    {
        for (int i = 0; i < 24; i++)
        {
            await WriteAsync();
            if (i % 4 == 1)
            {
                _volume = await Pool.ResizeAsync(
                    _volume,
                    (_random.Next(1, 4) * Segment) + (_random.Next(64) * 4096),
                    allowShrink: true
                );
                foreach (long offset in _content.Keys.Where(offset => offset >= _volume.Size).ToList())
                {
                    _content.Remove(offset);
                }
            }

            BackupResult result = Assert.Single(await BackUpAsync());
            Assert.Equal(i == 0, result.IsFull);
            if (i % 6 == 5)
            {
                await WriteAsync();
                await Pool.Snapshots.RestoreAsync(_volume, result.Backup.Snapshot);
                _content.Clear();
                foreach ((long offset, byte value) in _expected[result.Backup.Snapshot])
                {
                    _content.Add(offset, value);
                }

                await Open()
                    .RemoveAsync([
                        .. (await CheckAsync()).SkipLast(1).Where(_ => _random.Next(2) == 0).Select(static b => b.Id),
                    ]);
            }
        }

        await Open().RemoveAsync([.. (await CheckAsync()).Select(static backup => backup.Id)]);
        Assert.All(_objects.Keys, static path => Assert.Matches("(inventory|removed)$", path));
    }

    [Fact]
    public async Task A_kill_at_any_request_leaves_only_correct_backups_and_the_next_run_resumes_and_cleans_up()
    {
        await WriteAsync();
        await BackUpAsync();
        bool hasSavedWork = false;
        for (int request = 0; ; request++)
        {
            await WriteAsync(writes: 3);
            Exception? kill = await Record.ExceptionAsync(() => BackUpAsync(MemoryBackupStore.KillAt(request)));
            await CheckAsync();
            if (kill is null)
            {
                break;
            }

            Assert.Equal("killed", kill.Message);
            await Record.ExceptionAsync(() => BackUpAsync(MemoryBackupStore.KillAt(_random.Next(24))));
            IReadOnlyList<BackupResult> results = await BackUpAsync();
            hasSavedWork |= results[0] is { IsResumed: true, Backup.Record.Resumes.Count: > 0 };
            Assert.DoesNotContain(results, static result => result.IsFull);
            await RemoveAllButNewestAsync();
            await AssertCleanAsync();
        }

        Assert.True(hasSavedWork);
    }

    [Fact]
    public async Task Packs_that_are_stored_concurrently_omit_their_zeros_and_can_be_restored_from_any_offset()
    {
        // The first pack has zeros between its data, the second is all zeros, and the third is short.
        const int PackBytes = SegmentMap.PackBlocks * SegmentMap.BlockBytes;
        byte[] data = new byte[(2 * PackBytes) + 8192];
        data.AsSpan(4096, 4096).Fill(1);
        data.AsSpan(3 * 4096, 4096).Fill(2);
        data.AsSpan(2 * PackBytes).Fill(3);
        await using (Volume volume = await Pool.OpenAsync(_volume))
        {
            await volume.WriteAsync(0, data);
            await volume.WriteAsync(Segment, data.AsMemory(4096, 4096));
        }

        BackupResult result = Assert.Single(await BackUpAsync());

        Assert.Equal(data.Length + 4096, result.ReadBytes);
        Assert.Equal(3, _objects.Keys.Count(static path => Regex.IsMatch(path, @"/\d+\.\d$")));
        (long Offset, int Length, byte Value)[] expected =
        [
            (4096, 4096, 1),
            (3 * 4096, 4096, 2),
            (2 * PackBytes, 8192, 3),
            (Segment, 4096, 1),
        ];
        long startOffset = 0;
        for (int done = 0; done < expected.Length; done++)
        {
            var rest = await Open().ReadAsync(result.Backup, startOffset).ToArrayAsync();
            Assert.Equal(expected[done..], rest.Select(static e => (e.Offset, e.Data.Length, e.Data.Span[^1])));
            startOffset = expected[done].Offset + expected[done].Length;
        }
    }

    [Fact]
    [Soak]
    public async Task Removing_the_previous_backup_at_any_step_of_the_next_one_never_damages_it()
    {
        await WriteAsync();
        int refused = 0;
        for (int request = 0, count = 1; request < count; request++)
        {
            // A round builds on the backup of the round before, unless that was refused.
            if (!await Open().ListAsync().AnyAsync())
            {
                await BackUpAsync();
            }

            string previous = (await Open().ListAsync().SingleAsync()).Id;
            await WriteAsync(writes: 1);
            Exception? failure = await Record.ExceptionAsync(() =>
                BackUpAsync(async now =>
                {
                    if (now == request)
                    {
                        count = request + 2;

                        // The removal cannot free space while the running backup may need it.
                        Exception? refusal = await Record.ExceptionAsync(() => Open().RemoveAsync([previous]));
                        Assert.True(refusal is null or BackupException { Code: ErrorCode.InUse }, $"{refusal}");
                        Assert.False(await Open().ListAsync().AnyAsync(backup => backup.Id == previous));
                    }
                })
            );

            refused += failure is null ? 0 : 1;
            Assert.True(failure is null or BackupException { Code: ErrorCode.ConcurrentChange }, $"{failure}");
            Assert.Equal(failure is null ? 1 : 0, (await CheckAsync()).Count(backup => backup.Id != previous));
        }

        Assert.NotEqual(0, refused);
    }

    [Fact]
    public async Task Every_missing_or_changed_object_fails_verification_and_the_restore_that_needs_it()
    {
        await WriteAsync();
        await BackUpAsync();
        await WriteAsync(writes: 1);
        await BackUpAsync();
        BackupInfo[] backups = await CheckAsync();
        KeyValuePair<string, byte[]>[] needed = [.. _objects.Where(static o => !IsBookkeeping(o.Key))];
        foreach (
            ((string path, byte[] original), bool isMissing) in needed.SelectMany(o => new[] { (o, true), (o, false) })
        )
        {
            _objects[path] = [.. original[..^20], (byte)~original[^20], .. original[^19..]];
            _ = isMissing && _objects.TryRemove(path, out _);
            BackupVerification[] verified = await Open().VerifyAsync([]).ToArrayAsync();

            Assert.Equal(2, verified.Length);
            Assert.Contains(verified, static result => result.Problem != "");
            foreach (BackupVerification result in verified)
            {
                Exception? failure = await Record.ExceptionAsync(async () =>
                    await Open().ReadAsync(result.Backup).CountAsync()
                );
                Assert.Equal(result.Problem != "", failure is BackupException { Code: ErrorCode.DataCorrupt });
            }

            _objects[path] = original;
        }

        _objects[_objects.Keys.First(path => path.EndsWith($"{backups[1].Name}.manifest", StringComparison.Ordinal))][
            0
        ] ^= 1;
        int objects = _objects.Count;
        await Assert.ThrowsAsync<BackupException>(() => Open().RemoveAsync([backups[0].Id]));
        Assert.Equal(objects - 2, _objects.Keys.Count(static path => Path.GetExtension(path) != ".removed"));
    }

    [Theory]
    [InlineData(".start")]
    [InlineData(".manifest")]
    public async Task A_backup_that_has_lost_a_record_keeps_its_data_and_keeps_failing_verification(string record)
    {
        await WriteAsync();
        BackupInfo first = (await BackUpAsync())[0].Backup;
        await BackUpAsync(isFull: true);
        string path = _objects.Keys.Single(key => key.EndsWith(first.Name + record, StringComparison.Ordinal));
        _objects.TryRemove(path, out byte[]? lost);
        await BackUpAsync();
        await RemoveAllButNewestAsync();

        Assert.Equal(
            first.Id,
            (await Open().VerifyAsync([]).SingleAsync(static result => result.Problem != "")).Backup.Id
        );
        _objects[path] = lost!;
        Assert.Equal(2, (await CheckAsync()).Length);
    }

    [Theory]
    [InlineData(@"\.manifest")]
    [InlineData(@"\.manifest|inventory")]
    [InlineData("/")]
    public async Task A_backup_to_a_partly_copied_target_keeps_the_finished_backups(string missing)
    {
        await WriteAsync(writes: 1);
        await BackUpAsync();
        await BackUpAsync();
        Dictionary<string, byte[]> late = _objects.Where(o => Regex.IsMatch(o.Key, missing)).ToDictionary();
        foreach (string path in late.Keys)
        {
            _objects.TryRemove(path, out _);
        }

        await BackUpAsync();

        foreach ((string path, byte[] content) in late)
        {
            _objects[path] = content;
        }

        Assert.Equal(3, (await CheckAsync()).Length);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_backup_without_an_inventory_is_full_unless_the_earlier_ones_are_adopted(bool isAdopted)
    {
        await WriteAsync(writes: 1);
        await BackUpAsync();
        _objects.TryRemove($"backups/{_volume.Id[..BackupChain.IdLength]}/inventory", out _);
        if (isAdopted)
        {
            BackupAdoption shown = await Open().PlanAdoptionAsync();
            await Open().AdoptAsync(shown.Code);
        }

        BackupResult result = Assert.Single(await BackUpAsync());

        Assert.Equal(!isAdopted, result.IsFull);
        Assert.Equal(2, (await CheckAsync()).Length);
    }

    [Fact]
    public async Task A_backup_does_not_build_on_deleted_data_after_all_records_are_rolled_back()
    {
        await WriteAsync(writes: 1);
        BackupResult removed = Assert.Single(await BackUpAsync());
        KeyValuePair<string, byte[]>[] records =
        [
            .. _objects.Where(static o => o.Key.StartsWith("backups/", StringComparison.Ordinal)),
        ];
        await Open().RemoveAsync([removed.Backup.Id]);
        _objects.Clear();
        foreach ((string path, byte[] content) in records)
        {
            _objects[path] = content;
        }

        ErrorAssert.Is(ErrorCode.DataCorrupt, await Assert.ThrowsAsync<BackupException>(() => BackUpAsync()), "--full");
    }

    [Fact]
    public async Task A_backup_deletes_the_temporary_files_of_killed_writers()
    {
        string records = $"backups/{_volume.Id[..BackupChain.IdLength]}";
        _objects[$"{records}/inventory.{Guid.NewGuid():N}.partial"] = [];
        _objects[$"{records}/00000001-abcdef01.removed.{Guid.NewGuid():N}.partial"] = [];

        await BackUpAsync();

        await AssertCleanAsync();
    }

    [Fact]
    public async Task A_backup_fails_if_the_target_loses_what_it_has_written_and_a_full_one_resumes_nothing()
    {
        await WriteAsync();
        await Assert.ThrowsAsync<BackupException>(() =>
            BackUpAsync(_ =>
                Task.FromResult(
                    _objects.Keys.Count(path =>
                        path.EndsWith(".0", StringComparison.Ordinal) && _objects.TryRemove(path, out byte[]? _)
                    )
                )
            )
        );

        Assert.Empty(await CheckAsync());
        Assert.True(Assert.Single(await BackUpAsync(isFull: true)) is { IsFull: true, IsResumed: false });
        await AssertCleanAsync();
    }

    [Fact]
    public async Task Collecting_notices_a_missing_pack()
    {
        await WriteAsync();
        await BackUpAsync();
        string path = _objects.Keys.First(static key => key.EndsWith(".0", StringComparison.Ordinal));
        _objects.TryRemove(path, out _);

        Assert.Equal(path, await Open().GetChain(_volume.Id).CollectAsync(default));
    }

    [Fact]
    public async Task A_snapshot_that_only_has_the_name_of_the_previous_one_is_not_taken_for_it()
    {
        await WriteAsync();
        string name = (await BackUpAsync())[0].Backup.Snapshot;
        await WriteAsync();
        await Pool.Snapshots.RemoveAsync(_volume, [name]);
        await Pool.Snapshots.CreateAsync(_volume, name);

        Assert.True(Assert.Single(await BackUpAsync()).IsFull);
        await CheckAsync();
    }

    [Fact]
    public async Task A_base_that_is_replaced_after_it_has_been_chosen_is_not_used()
    {
        await WriteAsync();
        string name = (await BackUpAsync())[0].Backup.Snapshot;
        await WriteAsync();

        // The only request between choosing the base and opening it is the removal of an abandoned attempt. That
        // attempt ends once it has written its claim and its start record.
        int objects = _objects.Count + 1;
        int listing = 0;
        await Assert.ThrowsAsync<IOException>(() =>
            BackUpAsync(_ => _objects.Count > objects ? throw new IOException() : Task.CompletedTask)
        );
        await Pool.Snapshots.RemoveAsync(
            _volume,
            [(await Pool.Snapshots.ListAsync(_volume)).Single(s => s.Name != name).Name]
        );
        await Open(_ => Task.FromResult(Interlocked.Increment(ref listing))).GetChain(_volume.Id).ListAsync(default);

        await Assert.ThrowsAsync<VolumeNotFoundException>(() =>
            BackUpAsync(async request =>
            {
                if (request == listing)
                {
                    await Pool.Snapshots.RemoveAsync(_volume, [name]);
                    await Pool.Snapshots.CreateAsync(_volume, name);
                }
            })
        );
        Assert.True((await BackUpAsync())[^1].IsFull);
        await CheckAsync();
    }

    [Fact]
    public async Task A_client_cannot_predict_the_chain_of_a_volume_that_it_creates()
    {
        await using CairnClient client = await cluster.Cluster.ConnectAsync();
        VolumeCommand create = new()
        {
            Client = new() { Id = client.Id },
            Create = new() { Size = 4096 },
            Volumes =
            {
                new VolumeTarget { Pool = _volume.PoolId, Name = "chosen" },
            },
        };
        await client.SendCommandAsync(
            new Command { Id = ByteString.CopyFromUtf8("0123456789abcdef"), Volume = create }.ToByteArray()
        );

        string predicted = Convert.ToHexStringLower(SHA256.HashData("0123456789abcdefclient.admin"u8));
        string id = (await Pool.GetAsync("chosen")).Id;
        Assert.Equal(predicted[16..32], id[16..]);
        Assert.NotEqual(predicted[..16], id[..16]);
    }

    [Fact]
    public async Task The_requests_of_an_increment_do_not_depend_on_the_size_of_the_volume()
    {
        _volume = await Pool.ResizeAsync(_volume, 1L << 33);
        await WriteAsync(writes: 40);
        await BackUpAsync();
        await WriteAsync(writes: 1);
        int requests = 0;
        await BackUpAsync(_ => Task.FromResult(Interlocked.Increment(ref requests)));

        Assert.InRange(requests, 1, 25);
        await CheckAsync();
    }

    private static bool IsBookkeeping(string path) =>
        Path.GetFileName(path) is "inventory" or "finished" || Path.GetExtension(path) == ".removed";

    private BackupRepository Open(Func<int, Task>? before = null) =>
        new(
            new MemoryBackupStore(_objects) { BeforeRequest = before ?? (static _ => Task.CompletedTask) },
            new(new byte[32])
        );

    /// <summary>
    /// Changes blocks around the starts of segments, so that changes overlap each other and the boundaries.
    /// </summary>
    private async Task WriteAsync(int writes = 6)
    {
        await using Volume volume = await Pool.OpenAsync(_volume);
        for (int i = 0; i < writes; i++)
        {
            long offset = (_random.NextInt64((volume.Size / Segment) + 1) * Segment) + (_random.Next(-16, 64) * 4096);
            offset = Math.Clamp(offset, 0, volume.Size - 4096);
            int length = (int)Math.Min(_random.Next(1, 24) * 4096, volume.Size - offset);
            byte value = (byte)(i > 0 && _random.Next(4) == 0 ? 0 : _random.Next(1, 256));
            await (
                value == 0
                    ? volume.WriteZeroesAsync(offset, length, allocate: _random.Next(2) == 0)
                    : volume.WriteAsync(offset, Enumerable.Repeat(value, length).ToArray())
            );
            for (long at = offset; at < offset + length; at += 4096)
            {
                _content[at] = value;
                _ = value == 0 && _content.Remove(at);
            }
        }
    }

    private async Task AcknowledgeLossAsync()
    {
        string advice = (await cluster.Cluster.CairnAsync("loss", "ls")).Split("'cairn loss ack ")[^1];
        string epoch = advice.Split('\'')[0];
        await cluster.Cluster.CairnAsync("loss", "ack", epoch);
    }

    private async Task RecordLossAsync()
    {
        LostObject lost = new(VolumeNamespace.GetName(_volume.Id), VolumeNamespace.GetObjectName(0));
        LossRecordUnfound record = new()
        {
            Pg = $"{_volume.PoolId}.0",
            Count = 1,
            Objects = { lost.ToWire() },
        };
        await using CairnClient client = await cluster.Cluster.ConnectAsync();
        await client.SendCommandAsync(new Command { LossRecordUnfound = record }.ToByteArray());
    }

    private async Task<IReadOnlyList<BackupResult>> BackUpAsync(Func<int, Task>? before = null, bool isFull = false)
    {
        VolumeBackup member = new(Open(before).GetChain(_volume.Id), Pool, _volume, "t", new CopyEngine());
        GroupBackup backup = new([member]) { IsFull = isFull };
        try
        {
            IReadOnlyList<BackupResult> results = await backup.RunAsync(default);
            await backup.PruneAsync(new ExpiryRules(Policy: "", Schedule: null), default);
            return results;
        }
        finally
        {
            foreach (VolumeSnapshot snapshot in await Pool.Snapshots.ListAsync(_volume))
            {
                _expected.TryAdd(snapshot.Name, [.. _content]);
            }
        }
    }

    /// <summary>Compares every complete backup with the volume's content at its snapshot.</summary>
    private async Task<BackupInfo[]> CheckAsync()
    {
        BackupInfo[] complete = await Open().ListAsync().Where(static backup => backup.IsComplete).ToArrayAsync();
        foreach (BackupInfo backup in complete)
        {
            List<KeyValuePair<long, byte>> blocks = [];
            await foreach ((long offset, ReadOnlyMemory<byte> data) in Open().ReadAsync(backup))
            {
                for (int at = 0; at < data.Length; at += 4096)
                {
                    Assert.False(data.Span.Slice(at, 4096).ContainsAnyExcept(data.Span[at]));
                    blocks.Add(new(offset + at, data.Span[at]));
                }
            }

            Assert.Equal(_expected[backup.Snapshot], blocks, static (left, right) =>
                left.Key == right.Key && left.Value == right.Value
            );
        }

        return complete;
    }

    private async Task RemoveAllButNewestAsync() =>
        await Open().RemoveAsync([.. (await CheckAsync()).SkipLast(1).Select(static backup => backup.Id)]);

    /// <summary>
    /// Asserts that the volume has one snapshot, and that the target has nothing but what its complete backups read.
    /// </summary>
    private async Task AssertCleanAsync()
    {
        Assert.Single(await Pool.Snapshots.ListAsync(_volume));
        BackupInfo[] backups = await CheckAsync();
        HashSet<(string, long, int)> needed = [];
        foreach (BackupInfo backup in backups)
        {
            foreach (SegmentObjects segment in await Open().GetChain(backup.Id).ReadManifestAsync(backup.Name, default))
            {
                needed.UnionWith([
                    (segment.Owner, segment.Number, -1),
                    .. segment.Packs.Select(p => (p.Owner, segment.Number, p.Number)),
                ]);
            }
        }

        int stored = _objects.Keys.Count(static path => !IsBookkeeping(path));
        Assert.Equal((2 * backups.Length) + needed.Count, stored);
    }
}
