using Cairn.Admin;
using Cairn.Backups.Operations;
using Cairn.BackupService;
using Cairn.Client;
using Cairn.Messaging.Operations;

namespace Cairn.Backups.Tests;

/// <summary>Tests what a change of targets, policies or backups means for the existing backups and their status.</summary>
public sealed class ConfigurationChangeTests(BackupFixture fixture) : IClassFixture<BackupFixture>, IAsyncLifetime
{
    private readonly string _name = $"n{Guid.NewGuid():N}"[..12];
    private CairnAdmin _admin = null!;
    private BackupCatalog _catalog = null!;
    private VolumeInfo _volume = null!;

    private InProcessCluster Cluster => fixture.Cluster;

    private string Location => Path.Combine(Cluster.DataDirectory, _name);

    public async ValueTask InitializeAsync()
    {
        _admin = new CairnAdmin(CairnClientOptions.FromFile(Cluster.ConfPath, "client.admin"));
        _catalog = await _admin.Backups.OpenAsync(create: true);
        _volume = await fixture.Pool.CreateAsync(_name, 4096);
        await AddTargetAsync(_name, Location);
    }

    public async ValueTask DisposeAsync()
    {
        foreach (BackupPolicy policy in await _catalog.ListPoliciesAsync())
        {
            await _catalog.RemovePolicyAsync(policy.Name);
        }

        await _admin.DisposeAsync();
    }

    [Theory]
    [InlineData("backup removed")]
    [InlineData("other location")]
    [InlineData("empty disk")]
    public async Task A_volume_whose_last_backup_is_no_longer_in_the_target_is_backed_up_at_once(string cause)
    {
        await AddPolicyAsync("yearly=1");
        await _admin.Backups.SetUpAsync();
        string first = await RunServiceUntilProtectedAsync(formerBackup: "");

        switch (cause)
        {
            case "backup removed":
                await Cluster.CairnAsync("backup", "rm", _name, first);
                break;
            case "other location":
                await AddTargetAsync(_name, $"{Location}-other");
                Assert.Equal("", (await GetStatusAsync()).LastBackup);
                break;
            default:
                Directory.Delete(Location, recursive: true);
                await AddTargetAsync(_name, Location);
                break;
        }

        string second = await RunServiceUntilProtectedAsync(formerBackup: first);
        await Cluster.CairnAsync("backup", "verify", _name, second);
    }

    [Fact]
    public async Task Replacing_a_cluster_resets_the_status_because_its_file_may_name_another_cluster_now()
    {
        await Cluster.CreatePoolAsync(_name);
        await _admin.Backups.RemoveTargetAsync(_name);
        await _catalog.AddClusterTargetAsync(_name, Cluster.ConfPath, "client.admin", _name);
        await AddPolicyAsync("yearly=1");
        await Cluster.CairnAsync("backup", "create", _name, $"{_volume}");
        Assert.Equal(ProtectionState.Ok, (await GetStatusAsync()).State);

        await _catalog.AddClusterTargetAsync(_name, Cluster.ConfPath, "client.admin", _name, replace: true);

        Assert.Equal(ProtectionState.Pending, (await GetStatusAsync()).State);
    }

    [Fact]
    public async Task Adding_a_policy_says_how_many_existing_backups_it_will_remove()
    {
        // Without a policy of their name, none of these backups expires. The manual one never does.
        await Cluster.CairnAsync("backup", "create", _name, $"{_volume}");
        for (int i = 0; i < 4; i++)
        {
            await BackUpForPolicyAsync();
        }

        // The rule retains the first of them, and the newest is always retained.
        Assert.Contains("do not retain 2 existing backup(s)", await AddPolicyAsync("yearly=9"));
        Assert.Contains("do not retain 2 existing backup(s)", await AddPolicyAsync("yearly=5"));

        Directory.Move(Location, $"{Location}-unmounted");
        ErrorAssert.Mentions(await AddPolicyAsync("yearly=2"), "cannot be read from here", "will be removed");
    }

    [Fact]
    public async Task Adding_a_policy_that_removes_nothing_gives_no_warning()
    {
        await BackUpForPolicyAsync();

        Assert.DoesNotContain("will be removed", await AddPolicyAsync("yearly=1"));
    }

    [Fact]
    public async Task Two_names_of_one_location_share_their_locks()
    {
        await AddTargetAsync($"{_name}-same", $"{Location}/");
        await AddTargetAsync($"{_name}-other", $"{Location}-other");
        string[] chains = [BackupChain.GetChainId(_volume.OriginalId)];

        await using ChainLocks? held = await _catalog.TryLockAsync($"{_name}-same", chains, default);
        await using ChainLocks? ofSame = await _catalog.TryLockAsync(_name, chains, default);
        await using ChainLocks? ofOther = await _catalog.TryLockAsync($"{_name}-other", chains, default);

        Assert.NotNull(held);
        Assert.Null(ofSame);
        Assert.NotNull(ofOther);
        using BackupRepository repository = await _catalog.OpenTargetAsync($"{_name}-same");
        Assert.Equal(chains, await repository.ListBusyChainsAsync!(default));
    }

    private async Task AddTargetAsync(string name, string directory)
    {
        Directory.CreateDirectory(directory);
        await _catalog.AddTargetAsync(name, new BackupLocation(directory), replace: true);
    }

    /// <returns>The notices of the command.</returns>
    private async Task<string> AddPolicyAsync(string rule)
    {
        string[] add = ["backup", "policy", "add", _name, _name, rule, "--from", $"{_volume}", "--replace"];
        CliResult result = await Cluster.TryCairnAsync(add);
        Assert.True(result.ExitCode == 0, result.Error);
        return result.Error;
    }

    private async Task BackUpForPolicyAsync()
    {
        TargetRecord target = await _catalog.ReadTargetAsync(_name, default);
        BackupOrder order = new(_name, target, [_volume]) { Policy = _name };
        await using OperationRun run = await _catalog.Operations.StartAsync(BackupRequests.ForPolicy(order), default);
        await run.RunAsync(new BackupRun(_catalog, order, run).RunAsync, default);
    }

    private async Task<BackupStatus> GetStatusAsync()
    {
        IReadOnlyList<BackupStatus> statuses = await _admin.Backups.GetStatusAsync();
        return statuses.Single(status => status.Policy == _name);
    }

    /// <returns>The ID of a backup other than the former one.</returns>
    private async Task<string> RunServiceUntilProtectedAsync(string formerBackup)
    {
        // A policy with a short period makes the service evaluate all policies every second. It selects no volume.
        Dictionary<string, string> labels = new() { ["absent"] = "label" };
        await _admin.Backups.AddPolicyAsync(new BackupPolicy("pace", _name, ["10s=1"], ["vms"], labels), replace: true);

        await using InProcessService service = InProcessService.Start(
            BackupCommandLine.Build(),
            "--conf",
            Cluster.ConfPath
        );
        BackupStatus found = await Hang.UntilAsync(GetStatusAsync, status =>
            status.State == ProtectionState.Ok && status.LastBackup != formerBackup
        );
        return found.LastBackup;
    }
}
