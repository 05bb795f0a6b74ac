using System.Collections.Concurrent;
using System.IO.Hashing;
using System.Text;

namespace Cairn.Backups.Tests;

/// <summary>
/// Creates, removes and prunes backups at random, while the target hides arbitrary files from listings, reads or both.
/// </summary>
public sealed class HiddenFileTests
{
    /// <param name="movesFiles">
    /// Whether records and inventories are instead moved away, and later moved back over newer ones.
    /// </param>
    [Theory]
    [Soak]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Every_backup_that_was_completed_and_not_removed_is_restored_when_the_files_reappear(
        bool movesFiles
    )
    {
        for (int seed = 0; seed < 100; seed++)
        {
            using History history = new(seed, movesFiles);
            Exception? failure = await Record.ExceptionAsync(history.RunAsync);
            Assert.True(failure is null, $"seed {seed}: {failure}");
        }
    }

    /// <summary>
    /// The backups of a volume whose first two blocks are each filled with the number of the step that last wrote them.
    /// </summary>
    private sealed class History : IDisposable
    {
        private const string ChainId = "0123456789abcdef";
        private const string Inventory = $"backups/{ChainId}/inventory";
        private const string Policy = "policy";
        private const int Retained = 2;
        private const int Blocks = 2;
        private const int MaxSteps = 12;

        private readonly UnreliableStore _store = new();
        private readonly BackupRepository _repository;
        private readonly Random _random;
        private readonly bool _movesFiles;

        /// <summary>The groups of files that will be moved back.</summary>
        private readonly List<Dictionary<string, byte[]>> _moved = [];

        /// <summary>For each backup, the step that wrote each block.</summary>
        private readonly Dictionary<string, int[]> _contents = [];

        /// <summary>The backups that must be restorable, oldest first.</summary>
        private readonly List<BackupInfo> _kept = [];

        /// <summary>The backups that were removed or have expired.</summary>
        private readonly List<BackupInfo> _givenUp = [];

        public History(int seed, bool movesFiles)
        {
            _movesFiles = movesFiles;
            _random = new Random(seed);
            _repository = new BackupRepository(_store, new BackupObjectCodec(null));
        }

        private BackupChain Chain => _repository.GetChain(ChainId);

        public void Dispose() => _repository.Dispose();

        public async Task RunAsync()
        {
            int stepsOfRelease01 = _random.Next(2) * 3;
            for (int step = 1; step <= stepsOfRelease01; step++)
            {
                await CreateAsync(step, canMoveFiles: false);
            }

            _store.MoveAway("inventory|finished");
            int steps = _random.Next(stepsOfRelease01, MaxSteps) + 1;
            for (int step = stepsOfRelease01 + 1; step <= steps; step++)
            {
                Disturb();
                Exception? failure = await Record.ExceptionAsync(() => RunStepAsync(step));
                Assert.True(failure is null or BackupException, $"{failure}");
            }

            Hide(percent: 0);
            while (_moved.Count > 0)
            {
                MoveBack();
            }

            foreach (BackupInfo backup in _kept)
            {
                await AssertRestoredAsync(backup.Id);

                // With an older inventory, the data directory is the last trace of a backup, so it must stay visible.
                await AssertSurvivesAloneAsync(backup, hidden: _movesFiles ? $"{backup.Name}." : backup.Name);
                await AssertSurvivesAloneAsync(backup, hidden: backup.Name + ChainState.Manifest);
            }

            // No history keeps the space from being freed in the end.
            _kept.Clear();
            string[] ids = await _repository.ListAsync().Select(static backup => backup.Id).ToArrayAsync();
            Exception? refusal = await Record.ExceptionAsync(() => _repository.RemoveAsync(ids));
            if (refusal is not null)
            {
                Assert.Contains("backup adopt", refusal.Message);
            }

            await AdoptAsync();
            await Chain.CollectAsync(default);
            Assert.All(_store.Objects.Keys, static path => Assert.Matches("(inventory|removed)$", path));
        }

        private static string GetName(int step) => $"{step:d8}-abcdef01";

        private static byte[] GetBlock(int step) => [.. Enumerable.Repeat((byte)step, SegmentMap.BlockBytes)];

        private Task RunStepAsync(int step) =>
            _random.Next(12) switch
            {
                < 6 => CreateAsync(step, _movesFiles),
                < 9 => RemoveAsync(),
                < 11 => PruneAsync(),
                _ => AdoptAsync(),
            };

        private void Disturb()
        {
            if (!_movesFiles)
            {
                Hide(percent: _random.GetItems([0, 0, 10, 50, 75, 100], 1)[0]);
                return;
            }

            switch (_random.Next(8))
            {
                case 0:
                    DropManifestsThatOnlyTheInventoryContradicts();
                    _moved.Add(_store.MoveAway(Inventory));
                    break;
                case 1:
                    _moved.Add(_store.Objects.Where(static file => file.Key == Inventory).ToDictionary());
                    break;
                case 2 or 3 when _kept.Count > 0:
                    string name = _kept[_random.Next(_kept.Count)].Name;
                    string records = _random.Next(2) == 0 ? "manifest" : "start|manifest";
                    _moved.Add(_store.MoveAway($@"{name}\.({records})"));
                    break;
                case > 3 when _moved.Count > 0:
                    MoveBack();
                    break;
                default:
                    break;
            }
        }

        private void MoveBack()
        {
            Dictionary<string, byte[]> files = _moved[_random.Next(_moved.Count)];
            if (files.ContainsKey(Inventory))
            {
                DropManifestsThatOnlyTheInventoryContradicts();
            }

            _store.MoveBack(files);
            _moved.Remove(files);
        }

        /// <summary>
        /// Stays within the guide's limits: if a removed backup's records return, some trace of its removal is visible.
        /// </summary>
        private void DropManifestsThatOnlyTheInventoryContradicts()
        {
            IEnumerable<string> givenUp = _givenUp.Select(static backup => $"backups/{ChainId}/{backup.Name}");
            foreach (string prefix in givenUp.Where(path => !_store.Objects.ContainsKey(path + ChainState.Tombstone)))
            {
                _store.Objects.TryRemove(prefix + ChainState.Manifest, out _);
                foreach (Dictionary<string, byte[]> files in _moved)
                {
                    files.Remove(prefix + ChainState.Manifest);
                }
            }
        }

        private void Hide(int percent)
        {
            int salt = _random.Next();
            bool hidesWholeBackups = _random.Next(2) == 0;
            bool IsHidden(string path)
            {
                string key = hidesWholeBackups ? path.Split('/', '.')[2] : path;
                return XxHash32.HashToUInt32(Encoding.ASCII.GetBytes(key), salt) % 100 < percent;
            }

            bool affectsListings = _random.Next(4) > 0;
            bool affectsReads = _random.Next(4) > 0;
            _store.IsUnlisted = path => affectsListings && IsHidden(path);
            _store.IsUnreadable = path => affectsReads && IsHidden(path);
        }

        /// <summary>
        /// Takes the steps of a backup without a cluster, and is sometimes interrupted before the manifest.
        /// </summary>
        private async Task CreateAsync(int step, bool canMoveFiles)
        {
            BackupInfo[] backups = await Chain.ListAsync(default);
            foreach (BackupInfo abandoned in backups.Where(static backup => backup.IsUnfinished))
            {
                await Chain.SupersedeAsync(abandoned.Name, default);
            }

            string parent = backups.LastOrDefault(static backup => backup.CanBeParent)?.Name ?? "";
            StartRecord start = new()
            {
                Size = Blocks * SegmentMap.BlockBytes,
                Parent = parent,
                Policy = _random.Next(3) == 0 ? "" : Policy,
                CreatedUnixMs = step * TimeSpan.MillisecondsPerDay,
            };
            (BackupInfo created, _) = await Chain.StartAsync(GetName(step), start, default);
            IEnumerable<SegmentObjects> segments = await WriteDataAsync(step, parent);
            if (canMoveFiles)
            {
                Disturb();
            }

            if (_random.Next(6) == 0)
            {
                return;
            }

            await Chain.WriteManifestAsync(created.Name, segments, default);
            await Chain.FinishAsync(created.Name, default);
            _kept.Add(created);
        }

        private async Task<IEnumerable<SegmentObjects>> WriteDataAsync(int step, string parent)
        {
            string name = GetName(step);
            int[] content = new int[Blocks];
            _contents[name] = content;
            SegmentIndex index = new();
            for (int block = 0; block < Blocks; block++)
            {
                bool isChanged = parent == "" || _random.Next(3) == 0;
                content[block] = isChanged ? step : _contents[parent][block];
                index.Packs.Add(
                    new SegmentIndex.Types.Pack
                    {
                        Owner = GetName(content[block]),
                        Number = block,
                        Blocks = 1,
                    }
                );
                index.Extents.Add(
                    new SegmentIndex.Types.Extent
                    {
                        Block = block,
                        Count = 1,
                        Pack = block,
                    }
                );
                if (isChanged)
                {
                    Func<CancellationToken, Task<int>> upload = Chain.EncodePack(
                        name,
                        segment: 0,
                        block,
                        GetBlock(step)
                    );
                    await upload(default);
                }
            }

            if (!content.Contains(step))
            {
                return await Chain.ReadManifestAsync(parent, default);
            }

            await Chain.WriteIndexAsync(name, segment: 0, index, default);
            return [SegmentObjects.From(0, name, index)];
        }

        private async Task RemoveAsync()
        {
            if (_kept.Count == 0)
            {
                return;
            }

            BackupInfo victim = _kept[_random.Next(_kept.Count)];
            await _repository.GetAsync(victim.Id);
            _kept.Remove(victim);
            _givenUp.Add(victim);
            await _repository.RemoveAsync([victim.Id]);
        }

        private Task PruneAsync()
        {
            BackupInfo[] expired = [.. _kept.Where(static backup => backup.Policy == Policy).SkipLast(Retained)];
            _kept.RemoveAll(expired.Contains);
            _givenUp.AddRange(expired);

            PrunedChain chain = new(Chain, VerifiedBackup: "", HasUncollectedData: false);
            ExpiryRules rules = new(Policy, new BackupSchedule([$"daily={Retained}"]));
            return ChainPruner.RunAsync([chain], rules, default);
        }

        /// <summary>The user confirms only a list that has every backup.</summary>
        private async Task AdoptAsync()
        {
            BackupAdoption shown = await _repository.PlanAdoptionAsync();
            IEnumerable<string> starts = _store.Objects.Keys.Where(static path =>
                Path.GetExtension(path) == ChainState.Start
            );
            IEnumerable<string> started = starts.Select(static path => Path.GetFileNameWithoutExtension(path));
            IEnumerable<string> expected = started.Union(_kept.Select(static backup => backup.Name));
            if (expected.All(name => shown.Backups.Any(backup => backup.Name == name)))
            {
                await _repository.AdoptAsync(shown.Code);
            }
        }

        /// <summary>
        /// Tries the worst case on a copy: all other backups are removed while files of this one are hidden.
        /// </summary>
        private async Task AssertSurvivesAloneAsync(BackupInfo survivor, string hidden)
        {
            ConcurrentDictionary<string, byte[]> original = _store.Objects;
            _store.Objects = new(original);
            ChainState state = await Chain.ReadStateAsync(default);
            _store.IsUnlisted = path => path.Contains(hidden, StringComparison.Ordinal);
            _store.IsUnreadable = _store.IsUnlisted;
            foreach (string name in state.GetBackups().Except([survivor.Name]))
            {
                await Chain.RemoveAsync(name, default);
            }

            Exception? failure = await Record.ExceptionAsync(() => Chain.CollectAsync(default));

            Assert.True(failure is null or BackupException, $"{failure}");
            Hide(percent: 0);
            await AssertRestoredAsync(survivor.Id);
            _store.Objects = original;
        }

        private async Task AssertRestoredAsync(string id)
        {
            BackupInfo backup = await _repository.GetAsync(id);
            byte[] expected = _contents[backup.Name].SelectMany(GetBlock).ToArray();
            (long offset, ReadOnlyMemory<byte> data) = await _repository.ReadAsync(backup).SingleAsync();
            Assert.Equal(0, offset);
            Assert.True(data.Span.SequenceEqual(expected), $"{id} has the wrong content");
        }
    }
}
