using Cairn.Backups.Recovery;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Tests;

/// <summary>Plans the recovery of one volume into an empty cluster, from a target with a description.</summary>
public sealed class RecoveryPlannerTests : IDisposable
{
    private const string ChainId = "0123456789abcdef";

    private static readonly Guid LostCluster = Guid.NewGuid();

    /// <summary>What can happen to the three credentials of a description, and how many remain trustworthy.</summary>
    private static readonly Dictionary<string, (int Remaining, Action<ClusterDescription> Apply)> Changes = new()
    {
        ["nothing"] = (3, static _ => { }),
        ["provider restored"] = (3, static later => later.S3.Providers[0].Id = "new"),
        ["key removed"] = (2, static later => later.S3.Users[0].AccessKeys.Clear()),
        ["key disabled"] = (2, static later => later.S3.Users[0].AccessKeys[0].Settings = new() { IsInactive = true }),
        ["secret replaced"] = (2, static later => later.S3.Users[0].AccessKeys[0].Secret = "new"),
        ["user suspended"] = (2, static later => later.S3.Users[0].Settings.IsSuspended = true),
        ["user's rights changed"] = (2, static later => later.S3.Users[0].Rights = "new"),
        ["role's rights changed"] = (2, static later => later.S3.Roles[0].Rights = "new"),
        ["user removed"] = (2, static later => later.S3.Users.Clear()),
        ["provider removed"] = (2, static later => later.S3.Providers.Clear()),
        ["provider's keys replaced"] = (2, static later => later.S3.Providers[0].Keys = "new"),
        ["role's trust changed"] = (2, static later => later.S3.Roles[0].Settings.TrustPolicy = "new"),
        ["lockout"] = (0, static later => later.S3LockoutId = 7),
        ["no policy for buckets"] = (0, static later => later.S3 = null),
    };

    private readonly UnreliableStore _store = new();
    private readonly BackupRepository _repository;

    public RecoveryPlannerTests() => _repository = new(_store, new BackupObjectCodec(null));

    public static TheoryData<string, bool, int> LaterChanges()
    {
        TheoryData<string, bool, int> cases = [];
        foreach ((string change, (int remaining, _)) in Changes)
        {
            cases.Add(change, false, remaining);
            cases.Add(change, true, remaining);
        }

        return cases;
    }

    public void Dispose() => _repository.Dispose();

    [Theory]
    [InlineData(1, "vms/db")]
    [InlineData(2, "vms/described")]
    public async Task A_name_in_the_description_applies_only_if_it_was_looked_up_after_the_backup(
        int lookedUpAfter,
        string expected
    )
    {
        await CreateAsync(ChainId, day: 1);
        await CreateAsync(ChainId, day: 2);
        ClusterDescription description = new();
        description.Names[ChainId] = "vms/described";
        description.LookedUpAfter[ChainId] = GetName(lookedUpAfter);
        await DescribeAsync(description, day: 3);

        RecoveryStep step = await PlanAsync(new RecoveryOptions());

        Assert.Equal(expected, step.Name);
    }

    [Theory]
    [InlineData(1, RecoveryState.Planned)]
    [InlineData(2, RecoveryState.Skipped)]
    public async Task A_removal_in_the_description_applies_only_if_it_was_looked_up_after_the_backup(
        int lookedUpAfter,
        RecoveryState expected
    )
    {
        await CreateAsync(ChainId, day: 1);
        await CreateAsync(ChainId, day: 2);
        ClusterDescription description = new() { RemovedChains = { ChainId } };
        description.LookedUpAfter[ChainId] = GetName(lookedUpAfter);
        await DescribeAsync(description, day: 3);

        RecoveryStep step = await PlanAsync(new RecoveryOptions());

        Assert.Equal(expected, step.State);
    }

    [Theory]
    [InlineData(1, RecoveryState.Skipped)]
    [InlineData(3, RecoveryState.Failed)]
    public async Task A_volume_without_a_backup_from_the_chosen_time_fails_if_it_had_one_then(
        int day,
        RecoveryState expected
    )
    {
        await CreateAsync(ChainId, day: 5);
        await DescribeAsync(new ClusterDescription { Names = { [ChainId] = "vms/db" } }, day: 2);

        RecoveryStep step = await PlanAsync(new RecoveryOptions { At = GetTime(day) });

        Assert.Equal(expected, step.State);
    }

    [Fact]
    public async Task A_volume_whose_backups_have_all_been_removed_is_skipped()
    {
        await CreateAsync(ChainId, day: 1);
        await CreateAsync("fedcba9876543210", day: 1);
        await DescribeAsync(new ClusterDescription { Names = { [ChainId] = "vms/emptied" } }, day: 2);
        await _repository.RemoveAsync([$"{ChainId}-{GetName(1)}"]);

        RecoveryStep step = await PlanAsync(new RecoveryOptions { Only = ["vms/emptied"] });

        Assert.Equal(RecoveryState.Skipped, step.State);
    }

    [Theory]
    [InlineData(true, 1, true)]
    [InlineData(true, 2, false)]
    [InlineData(false, 0, true)]
    [InlineData(false, 2, false)]
    public async Task A_recovery_does_not_bring_back_the_credentials_that_a_lockout_has_revoked(
        bool isSameCluster,
        ulong lockoutId,
        bool restoresCredentials
    )
    {
        await CreateAsync(ChainId, day: 1);
        await DescribeAsync(DescribeCredentials(lockoutId: 1), day: 2);

        Guid destination = isSameCluster ? LostCluster : Guid.NewGuid();
        IReadOnlyList<RecoveryStep> steps = await PlanAllAsync(new RecoveryOptions(), destination, lockoutId);

        Assert.Equal(restoresCredentials ? 3 : 0, CountCredentials(steps));
    }

    [Theory]
    [MemberData(nameof(LaterChanges))]
    public async Task An_earlier_description_yields_only_the_credentials_that_a_later_one_confirms(
        string change,
        bool isSuccessor,
        int expected
    )
    {
        Guid laterCluster = isSuccessor ? Guid.NewGuid() : LostCluster;
        await CreateAsync(ChainId, day: 1);
        await DescribeAsync(DescribeCredentials(lockoutId: 0), day: 2);
        await CreateAsync(ChainId, day: 4, laterCluster);
        ClusterDescription later = DescribeCredentials(lockoutId: 0);
        later.Target = "renamed";
        Changes[change].Apply(later);
        await _repository.GetDescriptions(laterCluster).AddIfChangedAsync(later, GetTime(day: 4), default);

        RecoveryOptions options = isSuccessor ? new() { Cluster = LostCluster } : new() { At = GetTime(day: 3) };
        IReadOnlyList<RecoveryStep> steps = await PlanAllAsync(options, Guid.NewGuid(), lockoutId: 0);

        Assert.Equal(expected, CountCredentials(steps));
    }

    [Theory]
    [InlineData(true, 0)]
    [InlineData(false, 3)]
    public async Task A_later_description_of_the_destination_counts_only_against_its_own_past(
        bool isSameCluster,
        int expected
    )
    {
        Guid destination = isSameCluster ? LostCluster : Guid.NewGuid();
        await CreateAsync(ChainId, day: 1);
        await DescribeAsync(DescribeCredentials(lockoutId: 0), day: 2);
        await CreateAsync(ChainId, day: 4, destination);
        ClusterDescription empty = new() { S3 = new() };
        await _repository.GetDescriptions(destination).AddIfChangedAsync(empty, GetTime(day: 4), default);

        IReadOnlyList<RecoveryStep> steps = await PlanAllAsync(new() { At = GetTime(day: 3) }, destination, 0);

        Assert.Equal(expected, CountCredentials(steps));
    }

    [Theory]
    [InlineData("nothing", 3)]
    [InlineData("key removed", 2)]
    [InlineData("lockout", 0)]
    public async Task A_successor_still_counts_after_the_lost_cluster_has_come_back(string change, int expected)
    {
        Guid successor = Guid.NewGuid();
        await CreateAsync(ChainId, day: 1);
        await DescribeAsync(new ClusterDescription(), day: 1);
        await CreateAsync(ChainId, day: 2, successor);
        ClusterDescription changed = DescribeCredentials(lockoutId: 0);
        Changes[change].Apply(changed);
        await _repository.GetDescriptions(successor).AddIfChangedAsync(changed, GetTime(day: 2), default);
        await DescribeAsync(DescribeCredentials(lockoutId: 0), day: 3);

        IReadOnlyList<RecoveryStep> steps = await PlanAllAsync(new RecoveryOptions(), Guid.NewGuid(), lockoutId: 0);

        Assert.Equal(expected, CountCredentials(steps));
    }

    [Fact]
    public async Task An_older_description_does_not_count_against_a_cluster_that_began_afterward()
    {
        Guid successor = Guid.NewGuid();
        await CreateAsync(ChainId, day: 1);
        await DescribeAsync(new ClusterDescription { S3LockoutId = 7 }, day: 1);
        await CreateAsync(ChainId, day: 2, successor);
        await _repository.StoreDescriptionAsync(successor, DescribeCredentials(lockoutId: 0), GetTime(day: 2), default);

        IReadOnlyList<RecoveryStep> steps = await PlanAllAsync(new RecoveryOptions(), Guid.NewGuid(), lockoutId: 0);

        Assert.Equal(3, CountCredentials(steps));
    }

    [Fact]
    public async Task A_cluster_recovers_from_its_own_description_once_the_backups_of_its_predecessor_have_expired()
    {
        Guid successor = Guid.NewGuid();
        await DescribeAsync(new ClusterDescription(), day: 1);
        await CreateAsync(ChainId, day: 2, successor);
        ClusterDescription own = new() { RelatedClusters = { $"{LostCluster}" } };
        await _repository.GetDescriptions(successor).AddIfChangedAsync(own, GetTime(day: 2), default);

        var source = await RecoverySource.ReadAsync(_repository, "/target", new(), successor, _ => { }, default);

        Assert.Equal(successor, source.Description?.Cluster);
    }

    [Fact]
    public async Task A_lockout_concerns_the_backups_that_a_replaced_cluster_creates_afterward()
    {
        Guid successor = Guid.NewGuid();
        await CreateAsync(ChainId, day: 1);
        await DescribeAsync(new ClusterDescription(), day: 1);
        await CreateAsync(ChainId, day: 2, successor);
        await _repository.StoreDescriptionAsync(successor, new() { S3LockoutId = 7 }, GetTime(day: 2), default);

        var source = await RecoverySource.ReadAsync(_repository, "/target", new(), Guid.NewGuid(), _ => { }, default);

        Assert.True(source.Lockouts.HasLockoutSince(new LockoutState(LostCluster, LockoutId: 0, GetTime(day: 3))));
        Assert.False(source.Lockouts.HasLockoutSince(new LockoutState(successor, LockoutId: 7, GetTime(day: 3))));
    }

    [Fact]
    public async Task A_damaged_description_counts_as_a_lockout_until_it_is_deleted_or_replaced()
    {
        await CreateAsync(ChainId, day: 1);
        await DescribeAsync(DescribeCredentials(lockoutId: 0), day: 1);
        await DescribeAsync(new ClusterDescription { S3 = new() }, day: 2);
        string newest = _store.Objects.Keys.Where(static path => path.StartsWith("clusters/")).Max()!;
        _store.Objects[newest] = [];
        Assert.Equal(0, CountCredentials(await PlanAllAsync(new(), Guid.NewGuid(), lockoutId: 0)));

        _store.Objects.TryRemove(newest, out _);
        Assert.Equal(3, CountCredentials(await PlanAllAsync(new(), Guid.NewGuid(), lockoutId: 0)));

        _store.Objects[newest] = [];
        await DescribeAsync(DescribeCredentials(lockoutId: 0), day: 3);
        Assert.Equal(3, CountCredentials(await PlanAllAsync(new(), Guid.NewGuid(), lockoutId: 0)));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_damaged_description_counts_as_a_lockout_whatever_its_name_and_its_cluster(bool isOfOtherCluster)
    {
        await CreateAsync(ChainId, day: 1);
        await DescribeAsync(DescribeCredentials(lockoutId: 0), day: 2);
        Guid cluster = isOfOtherCluster ? Guid.NewGuid() : LostCluster;
        _store.Objects[$"clusters/{cluster}/0000009999-0000000000001"] = [];

        Assert.Equal(0, CountCredentials(await PlanAllAsync(new(), Guid.NewGuid(), lockoutId: 0)));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_lockout_concerns_a_returning_cluster_that_had_no_description_before(bool isDescribedLater)
    {
        Guid successor = Guid.NewGuid();
        await CreateAsync(ChainId, day: 1);
        await CreateAsync(ChainId, day: 2, successor);
        await _repository.StoreDescriptionAsync(successor, new() { S3LockoutId = 7 }, GetTime(day: 2), default);
        if (isDescribedLater)
        {
            await DescribeAsync(new ClusterDescription(), day: 3);
        }

        var source = await RecoverySource.ReadAsync(_repository, "/target", new(), Guid.NewGuid(), _ => { }, default);

        Assert.True(source.Lockouts.HasLockoutSince(new LockoutState(LostCluster, LockoutId: 0, GetTime(day: 4))));
    }

    [Theory]
    [InlineData(0, 3)]
    [InlineData(7, 0)]
    public async Task A_lockout_counts_even_in_a_cluster_that_seems_unrelated(ulong lockoutId, int expected)
    {
        Guid other = Guid.NewGuid();
        await CreateAsync(ChainId, day: 1);
        await DescribeAsync(DescribeCredentials(lockoutId: 0), day: 2);
        await CreateAsync("fedcba9876543210", day: 3, other);
        await _repository.StoreDescriptionAsync(other, new() { S3LockoutId = lockoutId }, GetTime(day: 3), default);

        IReadOnlyList<RecoveryStep> steps = await PlanAllAsync(new() { Cluster = LostCluster }, Guid.NewGuid(), 0);

        Assert.Equal(expected, CountCredentials(steps));
    }

    [Fact]
    public async Task The_time_of_the_first_description_outlasts_the_retention()
    {
        DescriptionHistory history = _repository.GetDescriptions(LostCluster);
        for (int minute = 0; minute < 50; minute++)
        {
            await history.AddIfChangedAsync(new() { Target = $"{minute}" }, GetTime(1).AddMinutes(minute), default);
        }

        DatedDescription? newest = await history.FindAsync(DateTimeOffset.MaxValue, static _ => { }, default);

        Assert.Equal(GetTime(1), newest?.FirstWritten);
    }

    [Fact]
    public async Task A_description_without_buckets_still_shows_a_lockout()
    {
        await CreateAsync(ChainId, day: 1);
        await DescribeAsync(new ClusterDescription { S3LockoutId = 7 }, day: 2);

        var source = await RecoverySource.ReadAsync(_repository, "/target", new(), Guid.NewGuid(), _ => { }, default);

        Assert.True(source.Lockouts.HasLockoutSince(new LockoutState(LostCluster, LockoutId: 0, GetTime(day: 1))));
    }

    [Fact]
    public void A_lockout_is_not_forgotten_when_a_successor_without_any_is_described()
    {
        LockoutState lockedOut = new(LostCluster, LockoutId: 7, GetTime(day: 2));
        LockoutState successor = new(Guid.NewGuid(), LockoutId: 0, GetTime(day: 4));
        Dictionary<Guid, DateTimeOffset> beginnings = new() { [successor.Cluster!.Value] = successor.Time };
        LockoutHistory history = new([lockedOut, successor]) { Beginnings = beginnings };

        Assert.True(history.HasLockoutSince(new LockoutState(LostCluster, LockoutId: 0, GetTime(day: 1))));
        Assert.False(history.HasLockoutSince(lockedOut with { Time = GetTime(day: 3) }));
        Assert.False(history.HasLockoutSince(successor with { Time = GetTime(day: 5) }));
    }

    /// <summary>Describes one access key, one identity provider and one role.</summary>
    [Fact]
    public async Task An_owner_that_a_drill_has_created_gets_the_suspension_that_followed_its_bucket_s_backup()
    {
        UserDescription suspended = new()
        {
            Settings = new() { Name = "alice", IsSuspended = true },
        };
        await CreateAsync(ChainId, day: 1);
        await DescribeAsync(new ClusterDescription { S3 = new() { Users = { suspended } } }, day: 2);
        Dictionary<string, UserRecord> users = new()
        {
            ["alice"] = new() { Name = "alice", AwaitsKeys = true },
        };
        S3Contents afterDrill = new(users, new Dictionary<string, BucketRecord>())
        {
            Identities = new HashSet<(RecoveryKind, string)>(),
            Removed = new HashSet<(RecoveryKind, string)>(),
        };

        IReadOnlyList<RecoveryStep> steps = await PlanAllAsync(
            new RecoveryOptions(),
            Guid.NewGuid(),
            lockoutId: 0,
            afterDrill
        );

        Assert.Equal(RecoveryState.Planned, steps.Single(static step => step.Kind == RecoveryKind.User).State);
    }

    [Theory]
    [InlineData(false, RecoveryState.Skipped)]
    [InlineData(true, RecoveryState.Planned)]
    public async Task Groups_and_policies_are_restored_only_from_a_trusted_target(
        bool isTrusted,
        RecoveryState expected
    )
    {
        await CreateAsync(ChainId, day: 1);
        S3Description s3 = new()
        {
            Policies = { new ManagedPolicyRecord { Name = "read-only" } },
            Groups = { new GroupRecord { Name = "readers" } },
        };
        await DescribeAsync(new ClusterDescription { S3 = s3 }, day: 2);
        RecoveryOptions options = new() { TrustsTarget = isTrusted };
        var source = await RecoverySource.ReadAsync(_repository, "/target", options, Guid.NewGuid(), _ => { }, default);

        IReadOnlyList<RecoveryStep> steps = new RecoveryPlanner(source, CreateEmptyCluster(), options).Plan();

        Assert.Equal(expected, steps.Single(static step => step.Kind == RecoveryKind.S3Policy).State);
        Assert.Equal(expected, steps.Single(static step => step.Kind == RecoveryKind.Group).State);
    }

    private static ClusterContents CreateEmptyCluster() =>
        new(new HashSet<string>(), Volumes: [], Targets: [], new HashSet<string>())
        {
            Snapshots = Array.Empty<VolumeSnapshot>().ToLookup(static snapshot => snapshot.Volume.Id),
        };

    private static ClusterDescription DescribeCredentials(ulong lockoutId)
    {
        UserDescription user = new()
        {
            Settings = new() { Name = "thief" },
            AccessKeys = { new KeyDescription() },
        };
        S3Description s3 = new()
        {
            LockoutId = lockoutId,
            Users = { user },
            Providers = { new ProviderRecord { Name = "id.example.com" } },
            Roles = { new RoleDescription { Settings = new() { Name = "backdoor" } } },
        };
        return new ClusterDescription { S3 = s3, S3LockoutId = lockoutId };
    }

    private static int CountCredentials(IReadOnlyList<RecoveryStep> steps)
    {
        int keys = steps.Sum(static step => step.User?.AccessKeys.Count ?? 0);
        int others = steps.Count(static step =>
            step is { Kind: RecoveryKind.Provider or RecoveryKind.Role, State: RecoveryState.Planned }
        );
        return keys + others;
    }

    private static string GetName(int day) => $"{day:d8}-abcdef01";

    private static DateTimeOffset GetTime(int day) => DateTimeOffset.UnixEpoch.AddDays(day);

    private async Task CreateAsync(string chainId, int day, Guid? cluster = null)
    {
        StartRecord start = new()
        {
            Cluster = $"{cluster ?? LostCluster}",
            Pool = "vms",
            Volume = "db",
            CreatedUnixMs = GetTime(day).ToUnixTimeMilliseconds(),
        };
        BackupChain chain = _repository.GetChain(chainId);
        await chain.StartAsync(GetName(day), start, default);
        await chain.WriteManifestAsync(GetName(day), [], default);
        await chain.FinishAsync(GetName(day), default);
    }

    private Task DescribeAsync(ClusterDescription description, int day) =>
        _repository.GetDescriptions(LostCluster).AddIfChangedAsync(description, GetTime(day), default);

    private async Task<RecoveryStep> PlanAsync(RecoveryOptions options)
    {
        IReadOnlyList<RecoveryStep> steps = await PlanAllAsync(options, Guid.NewGuid(), lockoutId: 0);
        return Assert.Single(steps, static step => step.Kind == RecoveryKind.Volume);
    }

    private async Task<IReadOnlyList<RecoveryStep>> PlanAllAsync(
        RecoveryOptions options,
        Guid destination,
        ulong lockoutId,
        S3Contents? s3 = null
    )
    {
        var source = await RecoverySource.ReadAsync(_repository, "/target", options, destination, _ => { }, default);
        ClusterContents empty = CreateEmptyCluster() with { S3LockoutId = lockoutId };

        // No history may yield a credential unless the administrator has asked for that.
        IReadOnlyList<RecoveryStep> distrusting = Plan(options);
        Assert.Equal(0, CountCredentials(distrusting));
        Assert.DoesNotContain(distrusting, static step =>
            step is { Kind: RecoveryKind.Target, State: RecoveryState.Planned }
        );
        return Plan(options with { TrustsTarget = true });

        IReadOnlyList<RecoveryStep> Plan(RecoveryOptions chosen) =>
            new RecoveryPlanner(source, empty with { S3 = s3 }, chosen) { IsTargetEncrypted = true }.Plan();
    }
}
