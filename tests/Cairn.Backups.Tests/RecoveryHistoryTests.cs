using Cairn.Backups.Recovery;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Tests;

/// <summary>
/// Simulates clusters that are recovered from each other through one target. Any of them can create and revoke access
/// keys or run its service at any time, also after it has been replaced, and each backup expires the previous one.
/// </summary>
public sealed class RecoveryHistoryTests
{
    private const int Seeds = 150;
    private const int Steps = 40;

    [Fact]
    public async Task A_recovery_omits_every_key_that_a_cluster_or_its_successors_are_known_to_have_revoked()
    {
        for (int seed = 1; seed <= Seeds; seed++)
        {
            using History history = new(seed);
            await history.RunAsync();
        }
    }

    private sealed class ModelCluster
    {
        public Guid Id { get; } = Guid.NewGuid();

        public SortedSet<string> Keys { get; } = [];

        public ulong LockoutId { get; set; }

        public HashSet<string> RevokedKeys { get; } = [];

        /// <summary>The revoked keys at the time of the last run of its service.</summary>
        public HashSet<string> RecordedRevocations { get; } = [];
    }

    private sealed class History(int seed) : IDisposable
    {
        private const string ContinuedChain = "0123456789abcdef";

        /// <summary>Only the first cluster has a backup in this chain, which never expires.</summary>
        private const string ManualChain = "fedcba9876543210";

        private readonly BackupRepository _repository = new(new UnreliableStore(), new BackupObjectCodec(null));
        private readonly Random _random = new(seed);
        private readonly List<ModelCluster> _clusters = [new()];

        /// <summary>The clusters in the order of the first runs of their services.</summary>
        private readonly List<ModelCluster> _described = [];

        /// <summary>Whether an earlier cluster has run its service since the last one in that order has begun to.</summary>
        private bool _hasEarlierClusterReturned;

        private string? _lastBackup;
        private int _day;

        private DateTimeOffset Now => DateTimeOffset.UnixEpoch.AddDays(_day);

        public void Dispose() => _repository.Dispose();

        public async Task RunAsync()
        {
            await BackUpAsync(_clusters[0], ManualChain);
            await RunServiceAsync(_clusters[0]);
            for (_day = 1; _day <= Steps; _day++)
            {
                await RunStepAsync();
            }
        }

        private async Task RunStepAsync()
        {
            ModelCluster cluster = _random.Next(3) == 0 ? _clusters[_random.Next(_clusters.Count)] : _clusters[^1];
            switch (_random.Next(20))
            {
                case < 5:
                    cluster.Keys.Add($"key{_day}");
                    break;
                case < 8:
                    Revoke(cluster, [.. cluster.Keys.Take(1)]);
                    break;
                case < 9:
                    cluster.LockoutId = (ulong)_day;
                    Revoke(cluster, [.. cluster.Keys]);
                    break;
                case < 17:
                    await RunServiceAsync(cluster);
                    break;
                default:
                    await RecoverAsync();
                    break;
            }
        }

        private static void Revoke(ModelCluster cluster, string[] keys)
        {
            cluster.Keys.ExceptWith(keys);
            cluster.RevokedKeys.UnionWith(keys);
        }

        private async Task RunServiceAsync(ModelCluster cluster)
        {
            string backup = await BackUpAsync(cluster, ContinuedChain);
            if (_lastBackup is not null)
            {
                await _repository.RemoveAsync([_lastBackup]);
            }

            _lastBackup = backup;

            await _repository.StoreDescriptionAsync(cluster.Id, Describe(cluster), Now, default);
            cluster.RecordedRevocations.UnionWith(cluster.RevokedKeys);
            if (_described.Contains(cluster))
            {
                _hasEarlierClusterReturned |= cluster != _described[^1];
                return;
            }

            _described.Add(cluster);
            _hasEarlierClusterReturned = false;
        }

        private ClusterDescription Describe(ModelCluster cluster)
        {
            UserDescription user = new()
            {
                Settings = new() { Name = "alice" },
                AccessKeys = { cluster.Keys.Select(static key => new KeyDescription { Name = key }) },
            };
            ClusterDescription description = new()
            {
                S3 = new S3Description { LockoutId = cluster.LockoutId, Users = { user } },
                S3LockoutId = cluster.LockoutId,
            };

            // A service can describe its cluster before its first check has found the chain.
            if (!_described.Contains(cluster) && _random.Next(2) == 0)
            {
                description.UncheckedChains.Add(ContinuedChain);
            }
            else
            {
                description.Names[ContinuedChain] = "vms/db";
            }

            return description;
        }

        /// <returns>The ID of the backup.</returns>
        private async Task<string> BackUpAsync(ModelCluster cluster, string chainId)
        {
            string name = $"{_day + 1:d8}-abcdef01";
            StartRecord start = new()
            {
                Cluster = $"{cluster.Id}",
                Pool = "vms",
                Volume = chainId,
                CreatedUnixMs = Now.ToUnixTimeMilliseconds(),
            };
            BackupChain chain = _repository.GetChain(chainId);
            await chain.StartAsync(name, start, default);
            await chain.WriteManifestAsync(name, [], default);
            await chain.FinishAsync(name, default);
            return $"{chainId}-{name}";
        }

        private async Task RecoverAsync()
        {
            RecoveryOptions options = new()
            {
                Cluster = _random.Next(2) == 0 ? null : _described[_random.Next(_described.Count)].Id,
                At = _random.Next(3) == 0 ? Now.AddDays(-_random.Next(_day)) : null,
                TrustsTarget = true,
            };

            // A cluster that recovers into itself has lost its catalog, and with it its own record of the removed keys.
            bool isIntoNewCluster = _random.Next(3) > 0;
            ModelCluster destination = isIntoNewCluster ? new() : _described[^1];
            var source = await RecoverySource.ReadAsync(_repository, "/", options, destination.Id, _ => { }, default);
            SortedSet<string> restored = PlanKeys(source, options, destination.LockoutId);
            Assert.Empty(PlanKeys(source, options with { TrustsTarget = false }, destination.LockoutId));

            ModelCluster origin = _described.Single(cluster => cluster.Id == source.Description!.Cluster);
            if (isIntoNewCluster)
            {
                destination.Keys.UnionWith(restored);
                _clusters.Add(destination);
            }

            // This includes every cluster that was recovered from the origin, and any other that began after it.
            IEnumerable<string> revoked = _described
                .SkipWhile(cluster => cluster != origin)
                .SelectMany(static cluster => cluster.RecordedRevocations);
            string revived = string.Join(", ", restored.Intersect(revoked));
            Assert.True(revived == "", $"seed {seed}, day {_day}: the recovery has revived {revived}");

            bool isNewestState = origin == _described[^1] && options.At is null && !_hasEarlierClusterReturned;
            bool isLockedOutSince =
                !isIntoNewCluster && destination.LockoutId != source.Description!.Content.S3LockoutId;
            if (isNewestState && !isLockedOutSince)
            {
                int described = source.Description!.Content.S3.Users[0].AccessKeys.Count;
                Assert.True(restored.Count == described, $"seed {seed}, day {_day}: the recovery has lost keys");
            }
        }

        private static SortedSet<string> PlanKeys(RecoverySource source, RecoveryOptions options, ulong lockoutId)
        {
            ClusterContents empty = new(new HashSet<string>(), Volumes: [], Targets: [], new HashSet<string>())
            {
                Snapshots = Array.Empty<VolumeSnapshot>().ToLookup(static snapshot => snapshot.Volume.Id),
                S3LockoutId = lockoutId,
            };
            RecoveryPlanner planner = new(source, empty, options) { IsTargetEncrypted = true };
            IEnumerable<KeyDescription> keys = planner.Plan().SelectMany(static step => step.User?.AccessKeys ?? []);
            return [.. keys.Select(static key => key.Name)];
        }
    }
}
