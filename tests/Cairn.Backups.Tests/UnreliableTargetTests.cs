using Cairn.Backups.Stores;

namespace Cairn.Backups.Tests;

/// <summary>
/// Removes backups while the target does not show everything that it has, or while something else intervenes.
/// </summary>
public sealed class UnreliableTargetTests : IDisposable
{
    private const string ChainId = "0123456789abcdef";
    private const string LaterChainId = "fedcba9876543210";
    private const string Inventory = $"backups/{ChainId}/inventory";

    private readonly UnreliableStore _store = new();
    private readonly BackupRepository _repository;

    public UnreliableTargetTests() => _repository = new(_store, new BackupObjectCodec(null));

    private BackupChain Chain => _repository.GetChain(ChainId);

    public void Dispose() => _repository.Dispose();

    [Theory]
    [InlineData("/0000000[23]-")]
    [InlineData("/0000000[23]-|inventory")]
    [InlineData("^backups/")]
    [InlineData(@"\.manifest")]
    public async Task An_incomplete_listing_deletes_no_data_and_is_reported(string hidden)
    {
        await CreateBackupsOfAnIdleVolumeAsync();
        _store.Unlisted = hidden;

        Exception? failure = await Record.ExceptionAsync(() => RemoveAsync(1));

        _store.Unlisted = null;
        await AssertRestorableAsync(2, 3);
        ErrorAssert.Is(ErrorCode.IoError, Assert.IsType<BackupException>(failure), "listing");
        await RemoveAsync(2, 3);
        AssertAllRemoved();
    }

    [Fact]
    public async Task A_target_that_appears_empty_during_any_range_of_requests_loses_no_data()
    {
        await CreateBackupsOfAnIdleVolumeAsync();
        KeyValuePair<string, byte[]>[] original = _store.Objects.ToArray();
        _store.Requests = 0;
        await RemoveAsync(1);
        int requests = _store.Requests;
        for (int first = 1; first <= requests; first++)
        {
            for (int last = first; last <= requests + 5; last++)
            {
                _store.Objects = new(original);
                _store.Requests = 0;
                _store.IsEmptyAt = request => request >= first && request <= last;

                Exception? failure = await Record.ExceptionAsync(() => RemoveAsync(1));

                Assert.True(failure is null or BackupException, $"{failure}");
                _store.IsEmptyAt = static _ => false;
                await AssertRestorableAsync(2, 3);
            }
        }
    }

    [Fact]
    public async Task A_removal_that_is_killed_at_any_request_is_finished_by_repeating_it()
    {
        for (int request = 0; ; request++)
        {
            await CreateBackupsWithSharedAndUnsharedDataAsync();
            Exception? kill = await Record.ExceptionAsync(() => RemoveAsync(MemoryBackupStore.KillAt(request), 1, 2));
            await CreateAsync(4, owner: 2);
            await RemoveAsync(1, 2);

            await AssertRestorableAsync(3, 4);
            Assert.Equal(2, await _repository.ListAsync().CountAsync());
            Assert.Equal(2, ListData().Length);
            if (kill is null)
            {
                break;
            }

            Assert.Matches("^(removed .*, but: )?killed$", kill.Message);
        }
    }

    [Fact]
    public async Task A_backup_at_any_step_of_a_collection_loses_nothing()
    {
        for (int request = 0; ; request++)
        {
            bool hasIntervened = false;
            async Task InterveneAsync(int now)
            {
                if (now == request)
                {
                    hasIntervened = true;
                    await CreateAsync(4, owner: 2);
                    await CreateAsync(5, owner: 5);
                    await RemoveAsync(3);
                }
            }

            await CreateBackupsWithSharedAndUnsharedDataAsync();
            await RemoveAsync(InterveneAsync, 1, 2);
            if (!hasIntervened)
            {
                break;
            }

            await AssertRestorableAsync(4, 5);
            Assert.Equal(2, await _repository.ListAsync().CountAsync());
        }
    }

    /// <summary>The next backup would remove it as an abandoned attempt.</summary>
    [Fact]
    public async Task A_backup_whose_manifest_is_not_listed_is_not_taken_for_unfinished()
    {
        await CreateBackupsOfAnIdleVolumeAsync();
        _store.Unlisted = @"\.manifest";

        BackupInfo[] backups = await Chain.ListAsync(default);

        Assert.Equal(3, backups.Count(static backup => backup.IsComplete));
    }

    [Fact]
    public async Task A_new_backup_keeps_an_unlisted_one_in_the_inventory()
    {
        await CreateBackupsOfAnIdleVolumeAsync();
        _store.Unlisted = "/00000002-";
        await CreateAsync(4, owner: 4);

        await Record.ExceptionAsync(() => RemoveAsync(1, 3));

        _store.Unlisted = null;
        await AssertRestorableAsync(2, 4);
    }

    [Theory]
    [InlineData("^backups/.*/0000000[234]-")]
    [InlineData("/0000000[234]-")]
    [InlineData("^backups/.*/00000004-")]
    [InlineData("/0000000[23]-")]
    public async Task Backups_of_release_0_1_survive_an_incomplete_listing_and_their_space_can_be_freed(string hidden)
    {
        await CreateBackupsOfAnIdleVolumeAsync();
        await CreateAsync(4, owner: 4);
        _store.MoveAway("inventory|finished");
        _store.Unlisted = hidden;

        await Assert.ThrowsAsync<BackupException>(() => RemoveAsync(1));

        _store.Unlisted = null;
        await AssertRestorableAsync(2, 3, 4);
        await AdoptAsync();
        await RemoveAsync(2, 3);
        Assert.All(ListData(), static path => Assert.Contains(GetName(4), path, StringComparison.Ordinal));
    }

    [Fact]
    public async Task Adopted_backups_survive_an_incomplete_listing()
    {
        await CreateBackupsOfAnIdleVolumeAsync();
        _store.Objects.TryRemove(Inventory, out _);
        await AdoptAsync();
        _store.Unlisted = "/0000000[23]-";

        await Record.ExceptionAsync(() => RemoveAsync(1));

        _store.Unlisted = null;
        await AssertRestorableAsync(2, 3);
    }

    [Fact]
    public async Task An_adoption_is_refused_if_the_target_hides_a_backup_that_was_shown()
    {
        await CreateBackupsOfAnIdleVolumeAsync();
        _store.Objects.TryRemove(Inventory, out _);
        BackupAdoption shown = await _repository.PlanAdoptionAsync();
        _store.Unlisted = "/00000003-";

        ErrorAssert.Is(
            ErrorCode.ConcurrentChange,
            await Assert.ThrowsAsync<BackupException>(() => _repository.AdoptAsync(shown.Code))
        );

        Assert.DoesNotContain(Inventory, _store.Objects.Keys);
    }

    [Fact]
    public async Task A_backup_with_a_hidden_manifest_does_not_expire_in_favor_of_one_that_was_never_finished()
    {
        await CreateAsync(1, owner: 1);
        await Chain.StartAsync(GetName(2), new StartRecord { CreatedUnixMs = TimeSpan.MillisecondsPerDay }, default);
        _store.IsUnlisted = static path => path == Inventory || Path.GetExtension(path) == ".manifest";
        _store.IsUnreadable = _store.IsUnlisted;
        PrunedChain chain = new(Chain, VerifiedBackup: "", HasUncollectedData: false);

        await ChainPruner.RunAsync([chain], new ExpiryRules(Policy: "", new BackupSchedule(["daily=1"])), default);

        _store.IsUnreadable = static _ => false;
        await AssertRestorableAsync(1);
    }

    [Fact]
    public async Task A_corrupt_inventory_blocks_only_the_freeing_of_space_until_the_backups_are_adopted()
    {
        await CreateAsync(1, owner: 1);
        await CreateAsync(2, owner: 2);
        _store.Objects[Inventory] = [1, 2, 3];

        ErrorAssert.Is(ErrorCode.NotFound, await Assert.ThrowsAsync<BackupException>(() => RemoveAsync(1)), Inventory);

        await AssertRestorableAsync(2);
        await CreateAsync(3, owner: 3);
        await AdoptAsync();
        await RemoveAsync(2, 3);
        AssertAllRemoved();
    }

    [Fact]
    public async Task A_removal_that_cannot_free_space_reports_whether_the_backup_was_removed()
    {
        await CreateAsync(1, owner: 1);
        await CreateAsync(2, owner: 2);
        _store.Objects.TryRemove(Inventory, out _);

        ErrorAssert.Is(ErrorCode.NotFound, await Assert.ThrowsAsync<BackupException>(() => RemoveAsync(1)), "removed ");
        ErrorAssert.Is(
            ErrorCode.NotFound,
            await Assert.ThrowsAsync<BackupException>(() => RemoveAsync(2, 9)),
            GetName(9)
        );

        await AssertRestorableAsync(2);
    }

    [Fact]
    public async Task An_inventory_that_was_started_from_a_listing_is_not_trusted()
    {
        await CreateBackupsOfAnIdleVolumeAsync();
        _store.Objects.TryRemove(Inventory, out _);
        _store.Unlisted = "/0000000[23]-";
        await CreateAsync(4, owner: 4);
        await CreateAsync(5, owner: 4);

        ErrorAssert.Is(
            ErrorCode.NotFound,
            await Assert.ThrowsAsync<BackupException>(() => RemoveAsync(1)),
            "backup adopt"
        );

        _store.Unlisted = null;
        await AssertRestorableAsync(2, 3, 4, 5);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_backup_that_only_its_data_reveals_keeps_that_data(bool isReadable)
    {
        await CreateAsync(1, owner: 1);
        byte[] outdated = _store.Objects[Inventory];
        await CreateAsync(2, owner: 2);
        _store.Objects[Inventory] = outdated;
        _store.Unlisted = "^backups/.*/00000002-";
        if (!isReadable)
        {
            LoseRecords(2);
        }

        await Record.ExceptionAsync(() => RemoveAsync(1));

        Assert.Equal(4, ListData().Length);
    }

    [Fact]
    public async Task A_backup_without_records_is_damaged_and_keeps_its_data_until_it_is_removed()
    {
        await CreateBackupsOfAnIdleVolumeAsync();
        LoseRecords(2);
        await CreateAsync(4, owner: 4);

        ErrorAssert.Is(
            ErrorCode.DataCorrupt,
            await Assert.ThrowsAsync<BackupException>(() => RemoveAsync(1, 3)),
            GetName(2)
        );

        Assert.Equal(4, ListData().Length);
        BackupVerification damaged = await _repository
            .VerifyAsync([])
            .SingleAsync(static result => result.Problem != "");
        Assert.Equal(GetName(2), damaged.Backup.Name);
        await RemoveAsync(2, 4);
        AssertAllRemoved();
    }

    [Fact]
    public async Task A_removal_frees_space_in_a_full_target()
    {
        await CreateAsync(1, owner: 1);
        await CreateAsync(2, owner: 2);
        _store.Capacity = _store.Objects.Count - 2;

        await RemoveAsync(1);

        Assert.Equal(2, ListData().Length);
        Assert.Single(await Chain.ListAsync(default));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task An_adoption_frees_the_space_of_removed_backups_in_a_full_target(bool hasNewerBackup)
    {
        await CreateAsync(1, owner: 1);
        _store.Objects.TryRemove(Inventory, out _);
        int[] kept = hasNewerBackup ? [2] : [];
        if (hasNewerBackup)
        {
            await CreateAsync(2, owner: 2);
        }

        _store.Capacity = _store.Objects.Count - 2;
        ErrorAssert.Is(
            ErrorCode.NotFound,
            await Assert.ThrowsAsync<BackupException>(() => RemoveAsync(1)),
            "backup adopt"
        );

        await AdoptAsync();

        Assert.Equal(2 * kept.Length, ListData().Length);
        Assert.Equal(kept.Length, await _repository.ListAsync().CountAsync());
        await AssertRestorableAsync(kept);
    }

    [Fact]
    public async Task An_adoption_is_refused_if_a_backup_in_the_inventory_has_lost_its_records_since_it_was_shown()
    {
        await CreateAsync(1, owner: 1);
        _store.Objects.TryRemove(Inventory, out _);
        await CreateAsync(2, owner: 2);
        BackupAdoption shown = await _repository.PlanAdoptionAsync();
        LoseRecords(2);

        ErrorAssert.Is(
            ErrorCode.ConcurrentChange,
            await Assert.ThrowsAsync<BackupException>(() => _repository.AdoptAsync(shown.Code))
        );

        Assert.Equal(4, ListData().Length);
    }

    [Fact]
    public async Task A_backup_that_was_killed_after_its_manifest_is_incomplete_until_the_next_one_starts()
    {
        await Chain.StartAsync(GetName(1), new StartRecord { Size = SegmentMap.BlockBytes }, default);
        await Chain.WriteManifestAsync(GetName(1), [], default);

        BackupVerification result = await _repository.VerifyAsync([]).SingleAsync();

        Assert.False(result.Backup.IsComplete);
        Assert.Contains("incomplete", result.Problem);

        // A finished backup looks the same in a copy with an older inventory, so a restore must still work.
        Assert.Empty(await _repository.ReadAsync(result.Backup).ToArrayAsync());
        await CreateAsync(2, owner: 2);
        await AssertRestorableAsync(1, 2);
    }

    [Fact]
    public async Task An_adoption_leaves_out_a_volume_whose_backup_is_running()
    {
        AddUncoveredGarbage(ChainId);
        AddUncoveredGarbage(LaterChainId);
        _repository.ListBusyChainsAsync = static _ => Task.FromResult<IEnumerable<string>>([ChainId]);

        ErrorAssert.Is(ErrorCode.InUse, await Assert.ThrowsAsync<BackupException>(AdoptAsync), ChainId);

        Assert.Contains(ChainId, Assert.Single(ListData()));
        Assert.DoesNotContain(Inventory, _store.Objects.Keys);
    }

    [Fact]
    public async Task An_adoption_continues_after_a_damaged_volume_and_can_be_repeated_for_it()
    {
        await CreateAsync(2, owner: 2);
        AddUncoveredGarbage(ChainId);
        AddUncoveredGarbage(LaterChainId);
        byte[] manifest = _store.Objects[$"backups/{ChainId}/{GetName(2)}.manifest"];
        manifest[0] ^= 1;

        ErrorAssert.Is(ErrorCode.DataCorrupt, await Assert.ThrowsAsync<BackupException>(AdoptAsync), GetName(2));

        Assert.Equal(3, ListData().Length);
        manifest[0] ^= 1;
        await AdoptAsync();
        Assert.Equal(2, ListData().Length);
        await AssertRestorableAsync(2);
    }

    [Fact]
    public async Task An_adoption_that_is_killed_at_any_request_is_finished_by_repeating_it()
    {
        for (int request = 0; ; request++)
        {
            _store.Objects.Clear();
            await CreateAsync(2, owner: 2);
            await CreateAsync(3, owner: 3);
            await Chain.RemoveAsync(GetName(2), default);
            AddUncoveredGarbage(ChainId);
            AddUncoveredGarbage(LaterChainId);
            BackupAdoption shown = await _repository.PlanAdoptionAsync();
            MemoryBackupStore store = new(_store.Objects) { BeforeRequest = MemoryBackupStore.KillAt(request) };
            using BackupRepository repository = new(store, new BackupObjectCodec(null));

            Exception? kill = await Record.ExceptionAsync(() => repository.AdoptAsync(shown.Code));
            await AdoptAsync();

            Assert.Equal(2, ListData().Length);
            Assert.Single(await Chain.ListAsync(default));
            await AssertRestorableAsync(3);
            if (kill is null)
            {
                break;
            }

            Assert.Equal("killed", kill.Message);
        }
    }

    [Fact]
    public async Task An_incomplete_backup_that_keeps_space_from_being_freed_is_reported()
    {
        await CreateAsync(1, owner: 1);
        await Chain.StartAsync(GetName(2), new StartRecord { Parent = GetName(1) }, default);

        ErrorAssert.Is(ErrorCode.InUse, await Assert.ThrowsAsync<BackupException>(() => RemoveAsync(1)), GetName(2));
        _store.Objects.TryRemove(Inventory, out _);
        ErrorAssert.Is(ErrorCode.DataCorrupt, await Assert.ThrowsAsync<BackupException>(AdoptAsync), GetName(2));

        Assert.Equal(2, ListData().Length);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_removed_backup_whose_records_return_is_neither_complete_nor_a_parent(bool isTombstoneCollected)
    {
        await CreateAsync(1, owner: 1);
        Dictionary<string, byte[]> records = _store.MoveAway("^backups/.*/00000001-");
        await RemoveAsync(1);
        if (isTombstoneCollected)
        {
            await CreateAsync(3, owner: 3);
            await Chain.CollectAsync(default);
            Assert.DoesNotContain(_store.Objects.Keys, static path => Path.GetExtension(path) == ".removed");
        }

        _store.MoveBack(records);
        await CreateAsync(4, owner: 4);
        _store.Objects[$"data/{ChainId}/{GetName(9)}/0.0"] = [];
        await AdoptAsync();

        BackupInfo removed = await _repository.GetAsync($"{ChainId}-{GetName(1)}");
        Assert.False(removed.IsComplete);
        Assert.False(removed.CanBeParent);
        ErrorAssert.Is(
            ErrorCode.ConcurrentChange,
            await Assert.ThrowsAsync<BackupException>(() => CreateAsync(2, owner: 1))
        );
    }

    [Fact]
    public async Task An_increment_does_not_start_if_the_inventory_has_disappeared_since_its_parent_was_chosen()
    {
        await CreateAsync(1, owner: 1);
        _store.MoveAway(Inventory);

        ErrorAssert.Is(
            ErrorCode.ConcurrentChange,
            await Assert.ThrowsAsync<BackupException>(() => CreateAsync(2, owner: 1))
        );

        Assert.DoesNotContain(Inventory, _store.Objects.Keys);
    }

    [Fact]
    public async Task A_backup_fails_if_the_inventory_disappears_while_it_runs()
    {
        await Chain.StartAsync(GetName(1), new StartRecord(), default);
        _store.MoveAway(Inventory);
        await Chain.WriteManifestAsync(GetName(1), [], default);

        ErrorAssert.Is(
            ErrorCode.ConcurrentChange,
            await Assert.ThrowsAsync<BackupException>(() => Chain.FinishAsync(GetName(1), default))
        );

        Assert.Empty(await Chain.ListAsync(default));
    }

    [Fact]
    public async Task An_increment_without_changes_survives_an_older_inventory_while_its_records_are_missing()
    {
        await CreateAsync(1, owner: 1);
        byte[] outdated = _store.Objects[Inventory];
        await CreateAsync(2, owner: 1);
        _store.Objects[Inventory] = outdated;
        Dictionary<string, byte[]> records = _store.MoveAway("^backups/.*/00000002-");

        ErrorAssert.Is(ErrorCode.NotFound, await Assert.ThrowsAsync<BackupException>(() => RemoveAsync(1)), GetName(2));

        _store.MoveBack(records);
        await AssertRestorableAsync(2);
    }

    [Fact]
    public async Task An_older_inventory_does_not_make_a_backup_without_its_manifest_unfinished()
    {
        await Chain.StartAsync(GetName(1), new StartRecord(), default);
        byte[] outdated = _store.Objects[Inventory];
        await Chain.WriteManifestAsync(GetName(1), [], default);
        await Chain.FinishAsync(GetName(1), default);
        _store.Objects[Inventory] = outdated;
        _store.MoveAway("manifest");

        BackupInfo backup = Assert.Single(await Chain.ListAsync(default));

        Assert.False(backup.IsUnfinished);
    }

    [Fact]
    public async Task A_backup_that_reports_success_survives_a_rival_that_is_paused_at_any_request()
    {
        HashSet<bool> outcomes = [];
        bool wasPaused = true;
        for (int request = 0; wasPaused; request++)
        {
            _store.Objects.Clear();
            await Chain.StartAsync(GetName(1), new StartRecord(), default);
            bool? hasSucceeded = null;
            MemoryBackupStore store = new(_store.Objects) { BeforeRequest = FinishDuringPauseAsync };
            using BackupRepository rival = new(store, new BackupObjectCodec(null));

            await rival.GetChain(ChainId).SupersedeAsync(GetName(1), default);

            wasPaused = hasSucceeded is not null;
            bool[] expected = hasSucceeded == true ? [true] : [];
            BackupInfo[] listed = await Chain.ListAsync(default);
            Assert.Equal(expected, listed.Select(static backup => backup.IsComplete));
            outcomes.Add(hasSucceeded == true);

            async Task FinishDuringPauseAsync(int number)
            {
                if (number == request)
                {
                    await Chain.WriteManifestAsync(GetName(1), [], default);
                    hasSucceeded = await Record.ExceptionAsync(() => Chain.FinishAsync(GetName(1), default)) is null;
                }
            }
        }

        Assert.Equal(2, outcomes.Count);
    }

    [Fact]
    public async Task Tombstones_do_not_accumulate()
    {
        await CreateAsync(1, owner: 1);
        for (int number = 2; number < 6; number++)
        {
            await CreateAsync(number, owner: number);
            await RemoveAsync(number - 1);
        }

        Assert.Single(_store.Objects.Keys, static path => Path.GetExtension(path) == ".removed");
    }

    [Fact]
    public async Task Concurrent_writers_of_an_inventory_do_not_disturb_each_other()
    {
        DirectoryInfo root = Directory.CreateTempSubdirectory("cairn-backups-");
        try
        {
            using DirectoryBackupStore store = new(root.FullName);
            byte[] content = new byte[4096];

            await Task.WhenAll(Enumerable.Range(0, 32).Select(_ => store.WriteAsync(Inventory, content, default)));

            Assert.Equal(content, await store.ReadAsync(Inventory, default));
            Assert.Single(root.GetFiles("*", SearchOption.AllDirectories));
        }
        finally
        {
            root.Delete(recursive: true);
        }
    }

    [Fact]
    public async Task An_unmounted_directory_is_an_error_instead_of_an_empty_target()
    {
        DirectoryInfo root = Directory.CreateTempSubdirectory("cairn-backups-");
        try
        {
            string mountPoint = root.CreateSubdirectory("mnt").FullName;
            using BackupRepository repository = await BackupRepository.OpenAsync(
                new(mountPoint),
                TimeProvider.System,
                create: true
            );
            BackupChain chain = repository.GetChain(ChainId);
            Directory.Move(mountPoint, Path.Combine(root.FullName, "disk"));
            Directory.CreateDirectory(mountPoint);

            await Assert.ThrowsAsync<BackupException>(() => chain.ListDataAsync(GetName(1), default));
            await Assert.ThrowsAsync<BackupException>(() => chain.ExistsAsync(GetName(1), default));
            await Assert.ThrowsAsync<BackupException>(() => chain.RemoveAsync(GetName(1), default));
            await Assert.ThrowsAsync<BackupException>(() => chain.WriteManifestAsync(GetName(1), [], default));
            Assert.Empty(Directory.GetFileSystemEntries(mountPoint));
        }
        finally
        {
            root.Delete(recursive: true);
        }
    }

    private static string GetName(int number) => $"{number:d8}-abcdef01";

    private static string[] GetIds(int[] numbers) =>
        [.. numbers.Select(static number => $"{ChainId}-{GetName(number)}")];

    private Task RemoveAsync(params int[] numbers) => _repository.RemoveAsync(GetIds(numbers));

    private async Task RemoveAsync(Func<int, Task> beforeRequest, params int[] numbers)
    {
        MemoryBackupStore store = new(_store.Objects) { BeforeRequest = beforeRequest };
        using BackupRepository repository = new(store, new BackupObjectCodec(null));
        await repository.RemoveAsync(GetIds(numbers));
    }

    private async Task CreateBackupsWithSharedAndUnsharedDataAsync()
    {
        _store.Objects.Clear();
        await CreateAsync(1, owner: 1);
        await CreateAsync(2, owner: 2);
        await CreateAsync(3, owner: 2);
    }

    private string[] ListData() =>
        [
            .. _store
                .Objects.Keys.Where(static path => path.StartsWith("data/", StringComparison.Ordinal))
                .Where(static path => Path.GetFileName(path) != "finished"),
        ];

    private void AssertAllRemoved() =>
        Assert.All(_store.Objects.Keys, static path => Assert.Matches("(inventory|removed)$", path));

    private async Task AdoptAsync()
    {
        BackupAdoption shown = await _repository.PlanAdoptionAsync();
        await _repository.AdoptAsync(shown.Code);
    }

    private void AddUncoveredGarbage(string chain)
    {
        _store.Objects[$"backups/{chain}/{GetName(1)}.removed"] = [];
        _store.Objects[$"data/{chain}/{GetName(1)}/0.0"] = [];
    }

    private void LoseRecords(int number)
    {
        _store.Objects.TryRemove($"backups/{ChainId}/{GetName(number)}.start", out _);
        _store.Objects.TryRemove($"backups/{ChainId}/{GetName(number)}.manifest", out _);
    }

    /// <summary>The later backups have no data of their own that would reveal them.</summary>
    private async Task CreateBackupsOfAnIdleVolumeAsync()
    {
        await CreateAsync(1, owner: 1);
        await CreateAsync(2, owner: 1);
        await CreateAsync(3, owner: 1);
    }

    /// <param name="owner">The backup that stores the volume's only block.</param>
    private async Task CreateAsync(int number, int owner)
    {
        string name = GetName(number);
        StartRecord start = new() { Size = SegmentMap.BlockBytes, Parent = number == owner ? "" : GetName(number - 1) };
        await Chain.StartAsync(name, start, default);
        SegmentMap map = new(new SegmentIndex());
        map.Add(new() { Owner = GetName(owner), Blocks = 1 }, [0]);
        SegmentIndex index = map.ToIndex();
        if (number == owner)
        {
            Func<CancellationToken, Task<int>> upload = Chain.EncodePack(
                name,
                segment: 0,
                number: 0,
                new byte[SegmentMap.BlockBytes]
            );
            await upload(default);
            await Chain.WriteIndexAsync(name, segment: 0, index, default);
        }

        await Chain.WriteManifestAsync(name, [SegmentObjects.From(0, GetName(owner), index)], default);
        await Chain.FinishAsync(name, default);
    }

    private async Task AssertRestorableAsync(params int[] numbers)
    {
        await foreach (BackupVerification result in _repository.VerifyAsync(GetIds(numbers)))
        {
            Assert.Equal("", result.Problem);
        }
    }
}
