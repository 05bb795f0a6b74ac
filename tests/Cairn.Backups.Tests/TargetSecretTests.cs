using System.Security.Cryptography;
using System.Text;
using Cairn.BackupService;
using Cairn.Client;
using Google.Protobuf;

namespace Cairn.Backups.Tests;

/// <summary>Tests that the credentials and keys of targets are sealed, also those of release 0.1.</summary>
public sealed class TargetSecretTests(BackupFixture fixture) : IClassFixture<BackupFixture>
{
    private readonly string _name = $"n{Guid.NewGuid():N}"[..12];

    /// <summary>The longest key that a target can have, which would not fit into the monitors' store.</summary>
    private readonly string _key = RandomNumberGenerator.GetHexString(1024);

    private InProcessCluster Cluster => fixture.Cluster;

    private string Location => Path.Combine(Cluster.DataDirectory, _name);

    private string KeyFile => $"{Location}.key";

    [Fact]
    public async Task A_reader_of_the_pool_learns_no_key_and_a_lost_key_is_replaced_by_its_exported_copy()
    {
        await AddTargetAsync();
        await fixture.Pool.CreateAsync(_name, 1 << 20, 256 << 10);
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
        await AddTargetAsync();
        await WritePlainRecordAsync();
        Assert.Contains(_key, await DumpAsync(), StringComparison.Ordinal);

        switch (trigger)
        {
            case "use":
                await Cluster.CairnAsync("backup", "ls", _name);
                break;
            case "check":
                await Cluster.TryCairnAsync("secret", "check");
                break;
            default:
                await RunServiceUntilSealedAsync();
                break;
        }

        Assert.DoesNotMatch($"{_key}|plain-access|plain-secret", await DumpAsync());
        await Cluster.CairnAsync("backup", "ls", _name);
        CliResult withoutKey = await Cluster.TryCairnAsync("backup", "target", "add", _name, Location, "--replace");
        ErrorAssert.Printed(ErrorCode.WrongKey, withoutKey.Error, "remove it first");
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
        ErrorAssert.Printed(ErrorCode.SecretLost, listing.Error, $"target add {_name} LOCATION --replace");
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
        await Cluster.CairnAsync("backup", "setup");
        await using InProcessService service = InProcessService.Start(
            BackupCommandLine.Build(),
            "--conf",
            Cluster.ConfPath
        );
        await Hang.UntilAsync(DumpAsync, dump => !dump.Contains(_key));
    }

    /// <summary>Replaces the target's record with the one that release 0.1 would have written.</summary>
    private Task WritePlainRecordAsync()
    {
        TargetRecord plain = new()
        {
            Url = Location,
            PlainAccessKey = "plain-access",
            PlainSecretKey = "plain-secret",
            PlainKey = ByteString.CopyFrom(_key, Encoding.ASCII),
            DutyCycle = 10,
        };
        return WriteRecordAsync(plain);
    }

    private async Task WriteRecordAsync(TargetRecord record)
    {
        await using CairnClient client = await Cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync(BackupCatalog.PoolName);
        BackupConfig config = BackupConfig.Parser.ParseFrom(await pool.ReadAsync("config"));
        config.Targets[_name] = record;
        await pool.ExecuteAsync("config", new ObjectOperation().WriteFull(config.ToByteArray()));
    }
}
