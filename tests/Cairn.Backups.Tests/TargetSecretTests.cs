using System.Security.Cryptography;
using System.Text;
using Cairn.BackupService;
using Cairn.Client;
using Google.Protobuf;

namespace Cairn.Backups.Tests;

/// <summary>Tests that the credentials and keys of targets are sealed, also those of release 0.1.</summary>
public sealed class TargetSecretTests : IAsyncLifetime
{
    /// <summary>Each test has its own cluster, because the records of release 0.1 are adopted only once.</summary>
    private readonly BackupFixture _fixture = new();

    private readonly string _name = $"n{Guid.NewGuid():N}"[..12];

    /// <summary>The longest key that a target can have, which would not fit into the monitors' store.</summary>
    private readonly string _key = RandomNumberGenerator.GetHexString(1024);

    private InProcessCluster Cluster => _fixture.Cluster;

    private string Location => Path.Combine(Cluster.DataDirectory, _name);

    private string KeyFile => $"{Location}.key";

    public ValueTask InitializeAsync() => _fixture.InitializeAsync();

    public ValueTask DisposeAsync() => _fixture.DisposeAsync();

    [Fact]
    public async Task A_reader_of_the_pool_learns_no_key_and_a_lost_key_is_replaced_by_its_exported_copy()
    {
        await AddTargetAsync();
        await _fixture.Pool.CreateAsync(_name, 1 << 20, 256 << 10);
        await Cluster.CairnAsync("backup", "create", _name, $"vms/{_name}");
        Assert.DoesNotContain(_key, await DumpAsync(), StringComparison.Ordinal);

        await Cluster.CairnAsync("auth", "add", "client.reader", "mon", "allow r", "osd", "allow r");
        await Cluster.CairnAsync("auth", "issue", "client.reader");
        await Cluster.CairnAsync("backup", "target", "ls", "--id", "reader");
        File.Delete(KeyFile);
        string[] export = ["backup", "target", "export-key", _name, KeyFile];
        ErrorAssert.Printed(
            ErrorCode.PermissionDenied,
            (await Cluster.TryCairnAsync([.. export, "--id", "reader"])).Error
        );
        await Cluster.CairnAsync(export);

        await Cluster.RecoverMonitorAsync("rebuild", "--allow-lost-secrets");
        ErrorAssert.Printed(ErrorCode.SecretLost, (await Cluster.TryCairnAsync("backup", "verify", _name)).Error);
        await Cluster.CairnAsync("backup", "verify", Location, "--key-file", KeyFile);

        // The advice is followed word for word.
        string advice = (await Cluster.TryCairnAsync("secret", "check")).Output;
        string command = advice.Split('\'').Single(part => part.StartsWith($"cairn backup target add {_name}"));
        await Cluster.CairnAsync(command.Replace("FILE", KeyFile).Replace("LOCATION", Location).Split(' ')[1..]);
        await Cluster.CairnAsync("backup", "verify", _name);
    }

    [Theory]
    [InlineData("use")]
    [InlineData("check")]
    [InlineData("service")]
    public async Task The_plain_secrets_of_release_01_are_sealed_and_remain_usable(string trigger)
    {
        await AddPlainTargetAsync();
        Assert.Contains(_key, await DumpAsync(), StringComparison.Ordinal);

        switch (trigger)
        {
            case "use":
                await Cluster.CairnAsync("backup", "ls", _name);
                break;
            case "check":
                await Cluster.CairnAsync("secret", "check");
                break;
            default:
                await RunServiceUntilSealedAsync();
                break;
        }

        Assert.DoesNotMatch($"{_key}|plain-access|plain-secret", await DumpAsync());
        await Cluster.CairnAsync("backup", "ls", _name);
        CliResult withoutKey = await Cluster.TryCairnAsync("backup", "target", "add", _name, Location, "--replace");
        ErrorAssert.Printed(ErrorCode.WrongKey, withoutKey.Error, "remove it first");

        // That command has adopted the record, if the check had not.
        await Cluster.CairnAsync("backup", "ls", _name);
    }

    [Fact]
    public async Task An_altered_target_is_not_used_without_its_key_and_the_advice_does_not_adopt_its_location()
    {
        await AddTargetAsync();
        TargetRecord altered = new()
        {
            Url = "/attacker",
            IsEncrypted = true,
            DutyCycle = 10,
        };
        await WriteRecordAsync(altered);

        CliResult listing = await Cluster.TryCairnAsync("backup", "ls", _name);
        ErrorAssert.Printed(ErrorCode.Refused, listing.Error, $"target add {_name} LOCATION --replace");
    }

    private Task<string> DumpAsync() => Cluster.DumpPoolAsync(BackupCatalog.PoolName);

    private async Task AddTargetAsync()
    {
        Directory.CreateDirectory(Location);
        await File.WriteAllTextAsync(KeyFile, _key);
        await Cluster.CairnAsync("backup", "target", "add", _name, Location, "--key-file", KeyFile);
    }

    private async Task RunServiceUntilSealedAsync()
    {
        // The setup of this release would seal the secrets itself.
        await Cluster.CairnAsync("backup", "grant", "vms");
        await Cluster.CairnAsync("auth", "issue", "client.cairn-backup");
        await using InProcessService service = InProcessService.Start(
            BackupCommandLine.Build(),
            "--conf",
            Cluster.ConfPath
        );
        await Hang.UntilAsync(DumpAsync, dump => !dump.Contains(_key));
    }

    /// <summary>Adds a target as release 0.1 would have.</summary>
    private async Task AddPlainTargetAsync()
    {
        Directory.CreateDirectory(Location);
        BackupLocation location = new(Location) { Key = Encoding.ASCII.GetBytes(_key) };
        using BackupRepository prepared = await BackupRepository.OpenAsync(location, TimeProvider.System, create: true);
        await Cluster.CreatePoolAsync(BackupCatalog.PoolName);

        TargetRecord plain = new()
        {
            Url = Location,
            PlainAccessKey = "plain-access",
            PlainSecretKey = "plain-secret",
            PlainKey = ByteString.CopyFrom(_key, Encoding.ASCII),
            DutyCycle = 10,
        };
        await WriteRecordAsync(plain);
    }

    private async Task WriteRecordAsync(TargetRecord record)
    {
        await using CairnClient client = await Cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync(BackupCatalog.PoolName);
        BackupConfig config = new() { Targets = { [_name] = record } };
        await pool.ExecuteAsync("config", new ObjectOperation().WriteFull(config.ToByteArray()));
    }
}
