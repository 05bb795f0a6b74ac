using System.Collections.Concurrent;
using Cairn.Backups.Archives;
using Cairn.Backups.Recovery;
using Cairn.Backups.Verification;
using Cairn.Buckets;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Control;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Google.Protobuf;

namespace Cairn.Backups.Tests;

/// <summary>A cluster with S3 and one user.</summary>
public sealed class BucketFixture : IAsyncLifetime
{
    public InProcessCluster Cluster { get; private set; } = null!;

    public CairnClient Client { get; private set; } = null!;

    public static async Task SetUpS3Async(InProcessCluster cluster)
    {
        await cluster.CreatePoolAsync("s3");
        await cluster.CreatePoolAsync("s3-data");
        await cluster.CairnAsync("s3", "setup");
        await cluster.CairnAsync("s3", "user", "create", TestBucket.Owner);
    }

    public async ValueTask InitializeAsync()
    {
        Cluster = await InProcessCluster.StartAsync();
        await SetUpS3Async(Cluster);
        Client = await Cluster.ConnectAsync();
    }

    public async ValueTask DisposeAsync()
    {
        await Client.DisposeAsync();
        await Cluster.DisposeAsync();
    }
}

/// <summary>Backs real buckets up to a target in memory, with pages and segments that are tiny.</summary>
public sealed class BucketBackupTests(BucketFixture s3) : IClassFixture<BucketFixture>
{
    private static readonly ArchiveOptions Tiny = new()
    {
        DataSegmentBytes = 5000,
        PageBytes = 1000,
        CheckpointBytes = 6000,
        MaxHistoryBytes = 8000,
    };

    private readonly ConcurrentDictionary<string, byte[]> _target = [];

    private TestBucket _bucket = null!;

    [Theory]
    [InlineData(Versioning.Unversioned)]
    [InlineData(Versioning.Enabled)]
    public async Task Every_retained_backup_has_the_content_of_its_time_despite_kills(Versioning versioning)
    {
        Random random = new((int)versioning);
        await CreateBucketAsync(versioning, keys: 0);
        Queue<(BackupInfo Backup, List<string> Content)> retained = [];
        for (int round = 0; round < 12; round++)
        {
            await ChangeAsync(random, count: random.Next(25));
            for (int kills = random.Next(3); kills > 0; kills--)
            {
                await Record.ExceptionAsync(() => BackUpAsync(MemoryBackupStore.KillAt(random.Next(70))));
                await ChangeAsync(random, count: 2);
            }

            BackupResult result = await BackUpAsync();
            retained.Enqueue((result.Backup, await _bucket.DescribeAsync()));
            if (retained.Count > 2)
            {
                await OpenChain().RemoveAsync(retained.Dequeue().Backup.Name, default);
            }

            Assert.Null(await OpenChain().CollectAsync(default));
            foreach ((BackupInfo backup, List<string> content) in retained)
            {
                Assert.Equal(content, await DescribeAsync(backup));
            }
        }

        Assert.Equal(retained.Last().Content, await RestoreAsync(retained.Last().Backup));
    }

    [Fact]
    public async Task The_cost_follows_the_changes_and_dead_data_is_dropped()
    {
        await CreateBucketAsync(Versioning.Unversioned, keys: 60);
        await BackUpAsync();
        await _bucket.PutAsync("k30", 700);

        int requests = 0;
        BackupResult increment = await BackUpAsync(_ => Task.FromResult(Interlocked.Increment(ref requests)));

        // A data segment, a page and the header each have a pack and an index, and the backup has its marker.
        Assert.Equal(700, increment.ReadBytes);
        Assert.Equal(7, (await OpenChain().ListDataAsync(increment.Backup.Name, default)).Count);
        Assert.InRange(requests, 0, 50);

        await _bucket.Bucket.Changes.DropAsync("backup to memory", default);
        BackupResult comparison = await BackUpAsync();
        Assert.Equal((false, 0), (comparison.IsFull, comparison.ReadBytes));
        Assert.Equal(3, (await OpenChain().ListDataAsync(comparison.Backup.Name, default)).Count);

        foreach (int i in Enumerable.Range(0, 60).Where(static i => i % 5 != 0))
        {
            await _bucket.DeleteAsync($"k{i:d2}");
        }

        await BackUpAsync();
        BackupResult compacted = await BackUpAsync();
        ArchiveBase content = (await ArchiveBase.TryReadAsync(OpenChain(), compacted.Backup.Name, default))!;
        Assert.Equal(11_700, content.Header.Data.Sum(static data => data.Bytes));
        Assert.Equal(await _bucket.DescribeAsync(), await DescribeAsync(compacted.Backup));
    }

    [Fact]
    public async Task A_killed_backup_continues_at_its_checkpoint()
    {
        await CreateBucketAsync(Versioning.Unversioned, keys: 30);
        await Assert.ThrowsAsync<BackupException>(() => BackUpAsync(MemoryBackupStore.KillAt(45)));

        BackupResult resumed = await BackUpAsync();

        Assert.True(resumed.IsResumed);
        Assert.InRange(resumed.ReadBytes, 1, 24_000);
        Assert.Null(await OpenChain().CollectAsync(default));
        Assert.Equal(await _bucket.DescribeAsync(), await DescribeAsync(resumed.Backup));
    }

    [Fact]
    public async Task A_key_that_is_replaced_during_the_backup_is_not_taken_for_deleted()
    {
        await CreateBucketAsync(Versioning.Unversioned, keys: 10);
        await _bucket.PutAsync("large", 1_100_000);
        bool isReplaced = false;

        BackupResult result = await BackUpAsync(ReplaceAsync);

        Assert.True(isReplaced);
        Assert.Equal(await _bucket.DescribeAsync(), await DescribeAsync(result.Backup));

        // All histories have been read when the first data is stored, but the large version has not been opened.
        async Task ReplaceAsync(int _)
        {
            if (!isReplaced && _target.Keys.Any(static path => path.StartsWith("data/", StringComparison.Ordinal)))
            {
                isReplaced = true;
                await _bucket.PutAsync("large", 10);
            }
        }
    }

    [Fact]
    public async Task The_next_backup_avoids_any_damaged_file()
    {
        await CreateBucketAsync(Versioning.Unversioned, keys: 12);
        await BackUpAsync();
        KeyValuePair<string, byte[]>[] intact = [.. _target];
        List<string> content = await _bucket.DescribeAsync();

        var files = intact.Where(static file =>
            file.Key.StartsWith("data/", StringComparison.Ordinal) && file.Value.Length > 0
        );
        foreach ((string path, _) in files)
        {
            _target.Clear();
            foreach ((string name, byte[] stored) in intact)
            {
                _target[name] = stored;
            }

            _target[path] = [1, 2, 3];
            VerificationProgress progress = new(null, static (_, _, _) => { });
            ChainRecord findings = await ChainCheck.RunAsync(OpenChain(), new(), isScrubDue: true, progress, default);

            BackupResult next = await BackUpAsync(findings: findings);

            Assert.Equal(content, await DescribeAsync(next.Backup));
        }
    }

    [Fact]
    public async Task A_page_whose_damage_is_unknown_does_not_stop_the_next_backup()
    {
        await CreateBucketAsync(Versioning.Unversioned, keys: 12);
        BackupInfo first = (await BackUpAsync()).Backup;
        ArchiveBase content = (await ArchiveBase.TryReadAsync(OpenChain(), first.Name, default))!;
        _target[$"data/{first.Chain}/{first.Name}/{content.Header.Pages[0].Number}.0"] = [1];
        await _bucket.PutAsync("k00", 10);

        BackupResult next = await BackUpAsync();

        Assert.Equal(await _bucket.DescribeAsync(), await DescribeAsync(next.Backup));
    }

    [Fact]
    public async Task A_failed_restore_leaves_a_suspended_bucket_and_can_skip_the_damage()
    {
        await CreateBucketAsync(Versioning.Unversioned, keys: 12);
        BackupInfo backup = (await BackUpAsync()).Backup;
        List<string> content = await _bucket.DescribeAsync();
        _target[$"data/{backup.Chain}/{backup.Name}/0.0"] = [1];
        BucketRestore restore = await BucketRestore.OpenAsync(OpenChain(), backup, default);
        restore.TrustsSettings = true;
        string original = _bucket.Bucket.Record.Name;

        BackupException taken = await Assert.ThrowsAsync<BackupException>(() => RunAsync(original));
        BackupException damage = await Assert.ThrowsAsync<BackupException>(() => RunAsync("partial"));
        _bucket = await TestBucket.OpenAsync(s3.Client, "partial");
        BackupException refusal = await Assert.ThrowsAsync<BackupException>(() => BackUpAsync());

        Assert.Equal(
            [ErrorCode.AlreadyExists, ErrorCode.DataCorrupt, ErrorCode.Refused],
            [taken.Code, damage.Code, refusal.Code]
        );
        Assert.True(_bucket.Store.Catalog.IsSuspended(_bucket.Bucket.Record));

        ConcurrentQueue<string> lost = [];
        restore.OnLost = lost.Enqueue;
        await RunAsync("partial");

        _bucket = await TestBucket.OpenAsync(s3.Client, "partial");
        Assert.Equal(5, lost.Count);
        Assert.Equal(content[5..], await _bucket.DescribeAsync());
        Assert.False(_bucket.Store.Catalog.IsSuspended(_bucket.Bucket.Record));

        Task RunAsync(string name) => restore.RunAsync(_bucket.Store, name, dataPool: 0, progress: null, default);
    }

    [Fact]
    public async Task Any_tag_is_restored_and_an_invalid_version_is_named_and_can_be_skipped()
    {
        await CreateBucketAsync(Versioning.Unversioned, keys: 2);
        await _bucket.Bucket.ModifyAsync("k00", null, static v => v!.Tags.Add(new Pair { Name = "a\nb" }), default);
        await _bucket.Bucket.ModifyAsync("k01", null, static v => v!.RetentionMode = "unknown", default);
        BucketRestore restore = await BucketRestore.OpenAsync(OpenChain(), (await BackUpAsync()).Backup, default);
        restore.TrustsSettings = true;

        BackupException failure = await Assert.ThrowsAsync<BackupException>(RunAsync);
        ConcurrentQueue<string> lost = [];
        restore.OnLost = lost.Enqueue;
        await RunAsync();

        Assert.Contains("'k01'", failure.Message);
        Assert.Contains("'k01'", Assert.Single(lost));
        TestBucket restored = await TestBucket.OpenAsync(s3.Client, "tagged");
        Assert.Equal((await _bucket.DescribeAsync())[..1], await restored.DescribeAsync());

        Task RunAsync() => restore.RunAsync(_bucket.Store, "tagged", dataPool: 0, progress: null, default);
    }

    [Fact]
    public async Task An_unacknowledged_loss_stops_backups_and_expiry_and_keeps_the_description()
    {
        await CreateBucketAsync(Versioning.Unversioned, keys: 1);
        await BackUpAsync();
        BucketBackup beforeLoss = CreateBackup(hour: 2);
        await beforeLoss.RunAsync(default);

        string directory = await AddTargetAsync("described");
        await s3.Cluster.CairnAsync("backup", "policy", "add", "all", "described", "daily=1", "--from", "s3://");
        ServiceKeyring keyring = new(
            ServiceKeyOwner.Backup,
            () => new ServiceClient(CairnClientOptions.FromFile(s3.Cluster.ConfPath, "client.admin")),
            TimeProvider.System
        );
        PoolContext pool = await s3.Client.OpenPoolAsync(BackupCatalog.PoolName);
        BackupCatalog catalog = new(s3.Client, pool, keyring, TimeProvider.System);
        TargetRecord target = await catalog.ReadTargetAsync("described", default);
        await s3.Cluster.CairnAsync("s3", "user", "create", "vanishing");
        ClusterDescription described = await DescribeClusterAsync([]);

        LossRecordUnfound loss = new()
        {
            Pg = $"{(await s3.Client.OpenPoolAsync("s3")).PoolId}.0",
            Count = 1,
            Objects = { new LostObject("", "index.unknown").ToWire() },
        };
        await s3.Cluster.CairnAsync("s3", "user", "rm", "vanishing");
        await s3.Client.SendCommandAsync(new Command { LossRecordUnfound = loss }.ToByteArray());
        try
        {
            BackupException refusal = await Assert.ThrowsAsync<BackupException>(() => BackUpAsync());
            Assert.Contains("cairn loss ls", refusal.Message);
            Assert.Equal(2, await PruneAndCountAsync(beforeLoss));

            ChainEntry missing = await catalog.Chains.ReadAsync(
                ChainKey.Of("described", target, "0123456789abcdef"),
                default
            );
            missing.Record.Volume = "s3://missing";
            missing.Record.Cluster = GetClusterId();
            Assert.Equal(described, await DescribeClusterAsync([missing]));
        }
        finally
        {
            await s3.Cluster.CairnAsync("s3", "repair", "--yes-i-really-mean-it");
            string advice = (await s3.Cluster.CairnAsync("loss", "ls")).Split("'cairn loss ack ")[^1];
            await s3.Cluster.CairnAsync("loss", "ack", advice.Split('\'')[0]);
            await s3.Client.RefreshMapAsync(default);
        }

        await BackUpAsync();
        CliResult removed = await s3.Cluster.TryCairnAsync("backup", "policy", "rm", "all");
        CliResult revoked = await s3.Cluster.TryCairnAsync("backup", "revoke", "--yes-i-really-mean-it");
        Assert.Contains("osd \"allow rw pool=cairn-backup\"", removed.Error);
        Assert.Contains("cairn s3 revoke", revoked.Output);

        string GetClusterId() => Path.GetFileName(Directory.GetDirectories($"{directory}/clusters").Single());

        async Task<ClusterDescription> DescribeClusterAsync(ChainEntry[] chains)
        {
            PolicySelection selected = new(new Dictionary<string, string>(), new HashSet<ChainKey>());
            await new ClusterDescriber(catalog).UpdateAsync("described", target, selected, chains, default);
            using BackupRepository repository = await catalog.OpenTargetAsync("described");
            DescriptionHistory history = repository.GetDescriptions(Guid.Parse(GetClusterId()));
            return (await history.FindAsync(DateTimeOffset.MaxValue, Assert.Fail, default))!.Content;
        }
    }

    [Theory]
    [InlineData("data")]
    [InlineData("manifest")]
    [InlineData("history")]
    public async Task An_unreadable_key_keeps_its_earlier_state_and_is_reported_until_it_can_be_read(string fault)
    {
        await CreateBucketAsync(Versioning.Unversioned, keys: 2);
        await BackUpAsync();
        string earlier = (await _bucket.DescribeAsync())[0];
        await _bucket.PutAsync("k00", 10_000);
        await _bucket.PutAsync("k01", 10);
        string later = (await _bucket.DescribeAsync())[1];
        await BreakAsync();

        // The key does not change before the second of these backups.
        for (int hour = 1; hour <= 2; hour++)
        {
            BucketBackup backup = CreateBackup(hour);
            BackupResult result = Assert.Single(await backup.RunAsync(default));
            Assert.Equal([earlier, later], await DescribeAsync(result.Backup));
            Assert.Contains("'k00'", Assert.Throws<BackupException>(backup.RequireNoOmission).Message);
            Assert.Equal(hour + 1, await PruneAndCountAsync(backup));
        }

        await _bucket.PutAsync("k00", 10);
        BucketBackup whole = CreateBackup(hour: 3);
        await whole.RunAsync(default);
        whole.RequireNoOmission();
        Assert.Equal(1, await PruneAndCountAsync(whole));

        async Task BreakAsync()
        {
            if (fault == "history")
            {
                Pair tag = new() { Name = new string('t', Tiny.MaxHistoryBytes) };
                await _bucket.Bucket.ModifyAsync("k00", null, version => version!.Tags.Add(tag), default);
                return;
            }

            if (fault == "manifest")
            {
                // With this limit, even a version with one part gets a manifest.
                BucketStore store = await BucketStore.OpenAsync(s3.Client, new() { InlineParts = 0 }, default);
                List<VersionDescription> history = await _bucket.Bucket.Histories.ReadAsync("k00", default);
                await _bucket.DeleteAsync("k00");
                await store
                    .Open(_bucket.Bucket.Record)
                    .Histories.AddMissingAsync(
                        "k00",
                        history,
                        static (_, _) => Task.FromResult<Stream>(new MemoryStream(new byte[10_000])),
                        default
                    );
            }

            Content content = (await _bucket.Bucket.FindAsync("k00", versionId: null, default))!.Content;
            Blob lost = fault == "manifest" ? content.Manifest : content.Blobs[0];
            PoolContext pool = await s3.Client.OpenPoolAsync("s3-data");
            await pool.WithNamespace(BucketStore.Name).RemoveAsync($"{_bucket.Bucket.Record.Id}.{lost.Id}.0");
        }
    }

    [Fact]
    public async Task A_running_restore_leaves_the_objects_of_clients_alone_once_its_bucket_is_approved()
    {
        await CreateBucketAsync(Versioning.Unversioned, keys: 1);
        BackupInfo backup = (await BackUpAsync()).Backup;
        Lazy<Task> approval = new(ApproveAndWriteAsync);
        List<string> written = [];
        int requests = int.MinValue;

        // The page takes two requests, so the third one reads data, after the restore has checked its marker.
        BackupChain chain = OpenChain(_ =>
            Interlocked.Increment(ref requests) > 2 ? approval.Value : Task.CompletedTask
        );
        BucketRestore restore = await BucketRestore.OpenAsync(chain, backup, default);
        restore.TrustsSettings = true;
        requests = 0;
        await Assert.ThrowsAsync<S3Exception>(() => restore.RunAsync(_bucket.Store, "approved", 0, null, default));

        TestBucket approved = await TestBucket.OpenAsync(s3.Client, "approved");
        Assert.Equal(Assert.Single(written), Assert.Single(await approved.DescribeAsync()));
        Assert.NotEqual(_bucket.Bucket.Record.CreatedMs, approved.Bucket.Record.CreatedMs);

        async Task ApproveAndWriteAsync()
        {
            CliResult refused = await s3.Cluster.TryCairnAsync("s3", "approve", "approved");
            Assert.Contains("is unfinished", refused.Error);
            await s3.Cluster.CairnAsync("s3", "approve", "approved", "--yes-i-really-mean-it");

            TestBucket bucket = await TestBucket.OpenAsync(s3.Client, "approved");
            await bucket.PutAsync("k00", 10);
            written = await bucket.DescribeAsync();
        }
    }

    [Fact]
    public async Task A_forged_backup_changes_no_user_and_plants_no_key()
    {
        await CreateBucketAsync(Versioning.Unversioned, keys: 0);
        BackupInfo genuine = (await BackUpAsync()).Backup;
        BackupInfo otherOwner = await ForgeAsync(static header => header.Bucket.Settings.Owner = "mallory");
        BackupInfo withKey = await ForgeAsync(static header =>
        {
            header.Bucket.Settings.Owner = "limited";
            header.Owner.Settings = new UserRecord { Name = "limited", MaxBuckets = 0 };
            header.MasterKeys.Add(
                new ArchiveHeader.Types.MasterKey { Name = "sse-s3/x", Value = ByteString.CopyFrom(new byte[32]) }
            );
        });

        string directory = await AddTargetAsync("forged");
        foreach ((string path, byte[] content) in _target)
        {
            Directory.CreateDirectory(Path.GetDirectoryName($"{directory}/{path}")!);
            await File.WriteAllBytesAsync($"{directory}/{path}", content);
        }

        CliResult refused = await s3.Cluster.TryCairnAsync(
            "backup",
            "restore",
            "forged",
            otherOwner.Id,
            "--bucket",
            "one"
        );
        CliResult keyless = await s3.Cluster.TryCairnAsync(
            "backup",
            "restore",
            "forged",
            withKey.Id,
            "--bucket",
            "two"
        );
        UserDescription existing = new() { Settings = new() { Name = TestBucket.Owner } };
        UserRecord kept = await _bucket.Store.Users.ImportAsync(existing, static (secret, _) => secret, default);

        Assert.Contains("tampered with", refused.Error);
        Assert.Contains("CANNOT BE READ", keyless.Error);
        Assert.NotEqual(0, kept.MaxBuckets);

        async Task<BackupInfo> ForgeAsync(Action<ArchiveHeader> change)
        {
            BackupChain chain = OpenChain();
            ArchiveHeader header = (await ArchiveBase.TryReadAsync(chain, genuine.Name, default))!.Header;
            change(header);

            string name = chain.CreateName(await chain.ListAsync(default));
            BackupRecorder recorder = new(chain, name);
            await recorder.StartAsync(genuine.Record!.Clone(), null, null, default);
            await using ArchiveDraft draft = new(chain, name, ArchiveBase.CreateEmpty(), Tiny);
            return await recorder.FinishAsync(await draft.CompleteAsync(header, default), default);
        }
    }

    private async Task<string> AddTargetAsync(string name)
    {
        string directory = Directory.CreateDirectory($"{s3.Cluster.DataDirectory}/{name}").FullName;
        await s3.Cluster.CairnAsync("backup", "target", "add", name, directory);
        return directory;
    }

    private async Task<int> PruneAndCountAsync(BucketBackup backup)
    {
        await backup.PruneAsync(new ExpiryRules("hourly", new BackupSchedule(["hourly=1"])), default);
        return (await OpenChain().ListAsync(default)).Length;
    }

    private BucketBackup CreateBackup(int hour, Func<int, Task>? beforeRequest = null, ChainRecord? findings = null)
    {
        StartRecord origin = new()
        {
            Target = "memory",
            Policy = "hourly",
            CreatedUnixMs = hour * 3_600_000L,
        };
        return new BucketBackup(OpenChain(beforeRequest), _bucket.Store, _bucket.Bucket.Record, origin)
        {
            Options = Tiny,
            Findings = findings ?? new ChainRecord(),
        };
    }

    private async Task CreateBucketAsync(Versioning versioning, int keys)
    {
        _bucket = await TestBucket.CreateAsync(s3.Client, $"{Guid.NewGuid():N}", versioning);
        for (int i = 0; i < keys; i++)
        {
            await _bucket.PutAsync($"k{i:d2}", 1000);
        }
    }

    private async Task ChangeAsync(Random random, int count)
    {
        // The last two sort differently in UTF-8 and in UTF-16.
        string[] prefixes = ["a", "\uFF21", "\U0001F600"];
        for (int i = 0; i < count; i++)
        {
            string key = $"{prefixes[random.Next(prefixes.Length)]}{random.Next(10)}";
            List<VersionDescription> history = await _bucket.Bucket.Histories.ReadAsync(key, default);
            ObjectRecord? version = history.Count == 0 ? null : history[random.Next(history.Count)].Attributes;
            Pair tag = new() { Name = $"{random.Next()}" };

            await (
                random.Next(6) switch
                {
                    0 => _bucket.DeleteAsync(key),
                    1 when version is not null => _bucket.DeleteAsync(key, version.Id),
                    2 when version is { IsDeleteMarker: false } => _bucket.Bucket.ModifyAsync(
                        key,
                        version.Id,
                        v => v!.Tags.Add(tag),
                        default
                    ),
                    _ => _bucket.PutAsync(key, size: random.Next(4) * random.Next(2500)),
                }
            );
        }
    }

    private BackupChain OpenChain(Func<int, Task>? beforeRequest = null)
    {
        MemoryBackupStore store = new(_target) { BeforeRequest = beforeRequest ?? (static _ => Task.CompletedTask) };
        return new BackupChain(store, new BackupObjectCodec(key: null), BucketPath.GetChainId(_bucket.Bucket.Record));
    }

    private async Task<BackupResult> BackUpAsync(Func<int, Task>? beforeRequest = null, ChainRecord? findings = null)
    {
        BucketBackup backup = CreateBackup(hour: 0, beforeRequest, findings);
        return Assert.Single(await backup.RunAsync(default));
    }

    private async Task<List<string>> DescribeAsync(BackupInfo backup)
    {
        ArchiveReader reader = new(OpenChain(), await OpenChain().ReadManifestAsync(backup.Name, default));
        ArchiveHeader header = await reader.ReadHeaderAsync(default);
        List<string> lines = [];
        long liveBytes = 0;
        foreach (ArchiveHeader.Types.Page page in header.Pages)
        {
            foreach (ArchivedKey key in (await reader.ReadPageAsync(page.Number, default)).Keys)
            {
                foreach (ArchivedVersion version in key.Versions)
                {
                    lines.Add(await TestBucket.DescribeAsync(key.Key, version.Description, reader.Open(version)));
                    liveBytes += version.Description.Attributes.Size;
                }
            }
        }

        Assert.Equal(liveBytes, header.Data.Sum(static data => data.LiveBytes));
        return lines;
    }

    private async Task<List<string>> RestoreAsync(BackupInfo backup)
    {
        string name = $"{Guid.NewGuid():N}";
        BucketRestore restore = await BucketRestore.OpenAsync(OpenChain(), backup, default);
        restore.TrustsSettings = true;
        restore.KeepsIdentity = true;
        await restore.RunAsync(_bucket.Store, name, dataPool: 0, progress: null, default);
        return await (await TestBucket.OpenAsync(s3.Client, name)).DescribeAsync();
    }
}
