using System.Security.Cryptography;
using Cairn.BackupService;
using Cairn.Client;
using Cairn.Control;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Google.Protobuf;

namespace Cairn.Backups.Tests;

/// <summary>Plays a thief who has the key of the backup service, before and after the lockout.</summary>
public sealed class StolenServiceKeyTests : IAsyncLifetime
{
    private const string ConfigObject = "config";

    private readonly BackupFixture _fixture = new();
    private CairnClient _thief = null!;
    private PoolContext _catalogPool = null!;

    private InProcessCluster Cluster => _fixture.Cluster;

    private string Location => Path.Combine(Cluster.DataDirectory, "target");

    private string Loot => Path.Combine(Cluster.DataDirectory, "loot");

    private string KeyFile => Path.Combine(Cluster.DataDirectory, "target.key");

    private CairnClientOptions ThiefOptions =>
        CairnClientOptions.FromFile(Cluster.ConfPath, ClientCaps.BackupService) with
        {
            TlsDirectory = Path.Combine(Cluster.DataDirectory, "stolen"),
        };

    public async ValueTask InitializeAsync()
    {
        await _fixture.InitializeAsync();
        await _fixture.Pool.CreateAsync("db", 1 << 20);

        Directory.CreateDirectory(Location);
        await File.WriteAllTextAsync(KeyFile, RandomNumberGenerator.GetHexString(64));
        await Cluster.CairnAsync("backup", "setup", "--output-dir", ThiefOptions.TlsDirectory!);
        await Cluster.CairnAsync("backup", "target", "add", "local", Location, "--key-file", KeyFile);

        Directory.CreateDirectory(Loot);
        using BackupRepository loot = await BackupRepository.OpenAsync(new(Loot), TimeProvider.System, create: true);
        _thief = await CairnClient.ConnectAsync(ThiefOptions);
        _catalogPool = await _thief.OpenPoolAsync(BackupCatalog.PoolName);
    }

    public async ValueTask DisposeAsync()
    {
        await _thief.DisposeAsync();
        await _fixture.DisposeAsync();
    }

    [Fact]
    public async Task Altered_records_yield_no_grant_and_do_not_redirect_the_commands_of_an_administrator()
    {
        BackupConfig config = await ReadConfigAsync();
        PolicyRecord planted = await PlantAsync(config);
        config.Targets["local"] = config.Targets["loot"];
        config.Targets["cluster"] = new TargetRecord { Url = Cluster.ConfPath, ClusterPool = "vms" };
        await WriteConfigAsync(config);

        string[][] commandsWithTargets =
        [
            ["backup", "create", "local", "vms/db"],
            ["backup", "ls", "local"],
            ["backup", "policy", "add", "mine", "cluster", "daily=1", "--from", "vms"],
        ];
        foreach (string[] command in commandsWithTargets)
        {
            ErrorAssert.Printed(ErrorCode.Refused, (await Cluster.TryCairnAsync(command)).Error, "is not approved");
        }

        await Cluster.CairnAsync("backup", "setup");
        Assert.DoesNotContain("pool=vms", await Cluster.CairnAsync("auth", "get", ClientCaps.BackupService));

        ServiceKeyring keyring = new(
            ServiceKeyOwner.Backup,
            () => new ServiceClient(ThiefOptions),
            TimeProvider.System
        );
        ServiceApprove approval = new() { Policies = { BackupApprovals.GetDigest("planted", planted) } };
        AdminException refusal = await Assert.ThrowsAsync<AdminException>(() => keyring.ApproveAsync(approval));
        Assert.Equal(ErrorCode.PermissionDenied, refusal.Reason);
    }

    [Fact]
    public async Task A_record_that_was_removed_or_replaced_cannot_be_put_back()
    {
        await Cluster.CairnAsync("backup", "target", "add", "old", Loot);
        await Cluster.CairnAsync("backup", "policy", "add", "replaced", "local", "daily=1", "--from", "vms");
        await Cluster.CairnAsync("backup", "policy", "add", "removed", "local", "daily=1", "--from", "vms");
        BackupConfig saved = await ReadConfigAsync();

        await Cluster.CairnAsync("backup", "target", "rm", "old");
        await Cluster.CairnAsync("backup", "target", "add", "local", Location, "--key-file", KeyFile, "--replace");
        await Cluster.CairnAsync(
            "backup",
            "policy",
            "add",
            "replaced",
            "local",
            "daily=9",
            "--from",
            "vms",
            "--replace"
        );
        await Cluster.CairnAsync("backup", "policy", "rm", "removed");
        await WriteConfigAsync(saved);

        string targets = await Cluster.CairnAsync("backup", "target", "ls");
        string policies = await Cluster.CairnAsync("backup", "policy", "ls");
        ErrorAssert.Mentions(targets, "old (not approved)", "local (not approved)");
        ErrorAssert.Mentions(policies, "replaced (not approved)", "removed (not approved)");
    }

    [Fact]
    public async Task After_the_lockout_the_thief_gets_nothing_and_the_old_backups_remain_readable()
    {
        await Cluster.CairnAsync("backup", "policy", "add", "mine", "local", "daily=1", "--from", "vms");
        await Cluster.CairnAsync("backup", "create", "local", "vms/db");
        BackupConfig config = await ReadConfigAsync();
        await PlantAsync(config);

        await Cluster.CairnAsync("backup", "revoke", "--yes-i-really-mean-it");
        await Cluster.CairnAsync("backup", "revoke", "--yes-i-really-mean-it");
        await Assert.ThrowsAnyAsync<CairnException>(() => WriteConfigAsync(config));

        // The thief knows the credentials of the genuine target, so that is suspended too.
        await Cluster.CairnAsync("backup", "setup");
        await using InProcessService service = InProcessService.Start(
            BackupCommandLine.Build(),
            "--conf",
            Cluster.ConfPath
        );
        string health = await Hang.UntilAsync(GetHealthAsync, static text => text.Contains("(policy planted) failed"));
        ErrorAssert.Mentions(health, "SERVICE_LOCKED_OUT", "(policy mine) failed: its target is not approved");
        CliResult check = await Cluster.TryCairnAsync("secret", "check");
        ErrorAssert.Mentions(check.Output, "backup target local", "backup target loot", "backup policy planted");

        File.Delete(KeyFile);
        await Cluster.CairnAsync("backup", "target", "export-key", "local", KeyFile);
        await Cluster.CairnAsync("backup", "target", "add", "local", Location, "--key-file", KeyFile, "--replace");
        await Cluster.CairnAsync("backup", "policy", "rm", "planted");
        await Cluster.CairnAsync("backup", "target", "rm", "loot");
        await Cluster.CairnAsync("secret", "check");

        Assert.DoesNotContain("SERVICE_LOCKED_OUT", await GetHealthAsync());
        Assert.DoesNotContain("not approved", await Cluster.CairnAsync("backup", "status"));
        Assert.Contains("vms/db", await Cluster.CairnAsync("backup", "ls", "local"));
        Assert.Empty(Directory.GetDirectories(Loot));
    }

    [Fact]
    public async Task The_lockout_removes_the_locks_and_the_status_that_could_keep_a_policy_from_running()
    {
        await Cluster.CairnAsync("backup", "policy", "add", "one", "local", "daily=1", "--from", "vms");
        await Cluster.CairnAsync("backup", "policy", "add", "two", "local", "daily=2", "--from", "vms");
        BackupConfig config = await ReadConfigAsync();
        config.Policies["two"].Id = config.Policies["one"].Id;
        await WriteConfigAsync(config);
        await _catalogPool.SetOmapAsync("status", [new("forged", new byte[1])]);
        await _catalogPool.CreateAsync("locks", exclusive: false);
        await _catalogPool.TryLockAsync("locks", new LockOptions { Name = "local/0123456789abcdef" });

        await Cluster.CairnAsync("backup", "revoke", "--yes-i-really-mean-it");

        await using CairnClient admin = await Cluster.ConnectAsync();
        PoolContext pool = await admin.OpenPoolAsync(BackupCatalog.PoolName);
        config = BackupConfig.Parser.ParseFrom(await pool.ReadAsync(ConfigObject));
        Assert.NotEqual(config.Policies["one"].Id, config.Policies["two"].Id);
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => pool.StatAsync("status"));
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => pool.ListLocksAsync("locks"));
    }

    [Fact]
    public async Task The_lockout_leaves_a_working_configuration_if_the_thief_has_made_it_unreadable()
    {
        await Cluster.CairnAsync("backup", "policy", "add", "mine", "local", "daily=1", "--from", "vms");
        await _catalogPool.WriteFullAsync(ConfigObject, new byte[] { 0xff });
        CliResult listing = await Cluster.TryCairnAsync("backup", "target", "ls");

        await Cluster.CairnAsync("backup", "revoke", "--yes-i-really-mean-it");

        await Cluster.CairnAsync("backup", "target", "add", "local", Location, "--key-file", KeyFile);
        await Cluster.CairnAsync("backup", "policy", "add", "mine", "local", "daily=1", "--from", "vms");
        await Cluster.CairnAsync("secret", "check");
        await Cluster.CairnAsync("backup", "create", "local", "vms/db");
        ErrorAssert.Printed(ErrorCode.DataCorrupt, listing.Error, "cairn backup revoke");
    }

    [Fact]
    public async Task The_lockout_removes_the_records_that_no_command_line_can_name()
    {
        BackupConfig config = await ReadConfigAsync();
        config.Targets["a\0"] = new TargetRecord();
        config.Policies["b\0"] = new PolicyRecord { Target = "local" };
        await WriteConfigAsync(config);

        await Cluster.CairnAsync("backup", "revoke", "--yes-i-really-mean-it");

        await Cluster.CairnAsync("backup", "target", "add", "local", Location, "--key-file", KeyFile, "--replace");
        await Cluster.CairnAsync("secret", "check");
    }

    [Fact]
    public async Task Only_an_administrator_can_store_a_secret_for_the_S3_gateway()
    {
        await TestRecoveryKey.InstallAsync(Cluster);
        await Cluster.CairnAsync("auth", "add", ClientCaps.S3Gateway, "mon", "allow rx");
        await Cluster.CairnAsync("auth", "add", "client.writer", "mon", "allow rx", "osd", "allow rw pool=s3");
        await Cluster.CairnAsync("auth", "issue", ClientCaps.S3Gateway);
        await Cluster.CairnAsync("auth", "issue", "client.writer");
        await using CairnClient admin = await Cluster.ConnectAsync();
        await using CairnClient writer = await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(Cluster.ConfPath, "client.writer")
        );

        await PutForGatewayAsync(admin, "restored");
        await PutForGatewayAsync(writer, "forged-by-writer");
        await PutForGatewayAsync(_thief, "forged-by-thief");

        // The secrets of the others have become their own.
        string ofGateway = await Cluster.CairnAsync("secret", "ls", "--id", "s3");
        Assert.Contains("restored", ofGateway);
        Assert.DoesNotContain("forged", ofGateway);

        static async Task PutForGatewayAsync(CairnClient client, string name)
        {
            Secret secret = new()
            {
                Owner = ClientCaps.S3Gateway,
                Name = name,
                Value = ByteString.CopyFromUtf8("value"),
            };
            await client.SendCommandAsync(new Command { SecretPut = secret }.ToByteArray());
        }
    }

    /// <summary>Adds the thief's own target, and a policy that backs up the pool to it.</summary>
    private async Task<PolicyRecord> PlantAsync(BackupConfig config)
    {
        PoolContext victim = await _thief.OpenPoolAsync("vms");
        PolicyRecord policy = new()
        {
            Id = "planted",
            Target = "loot",
            Rules = { "10s=1" },
            Sources =
            {
                new PolicyRecord.Types.Source { Pool = victim.PoolId, Name = "vms" },
            },
        };
        config.Targets["loot"] = new TargetRecord { Url = Loot, DutyCycle = 100 };
        config.Policies["planted"] = policy;
        await WriteConfigAsync(config);
        return policy;
    }

    private async Task<BackupConfig> ReadConfigAsync() =>
        BackupConfig.Parser.ParseFrom(await _catalogPool.ReadAsync(ConfigObject));

    private async Task WriteConfigAsync(BackupConfig config) =>
        await _catalogPool.ExecuteAsync(ConfigObject, new ObjectOperation().WriteFull(config.ToByteArray()));

    private async Task<string> GetHealthAsync()
    {
        CliResult health = await Cluster.TryCairnAsync("health", "detail");
        return health.Output;
    }
}
