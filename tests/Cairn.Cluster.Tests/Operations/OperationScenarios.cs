using System.Security.Cryptography;
using System.Text.Json.Nodes;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Admin.Operations;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Cluster.Tests.S3;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Operations;

/// <summary>Who continues an operation whose process has been killed.</summary>
internal enum Successor
{
    Leader,
    Worker,
    Gateway,
    Person,

    /// <summary>A person who runs the same command again, because the cluster has not stored its secrets.</summary>
    Repetition,
}

/// <summary>One operation that is ready to start. It cannot complete between Hold and Release.</summary>
/// <param name="Read">Returns the data that it affects, or null if that does not exist.</param>
/// <param name="IfCanceled">That data after a cancellation.</param>
internal sealed record Scenario(string Command, Func<Task<byte[]?>> Read, byte[]? IfCanceled, byte[]? IfCompleted)
{
    public required Func<Task> Hold { get; init; }

    public required Func<Task> Release { get; init; }

    /// <summary>The file of an import or an export, which its resume must name again.</summary>
    public string? File { get; init; }

    /// <summary>The environment variables that its command needs.</summary>
    public IReadOnlyDictionary<string, string>? Variables { get; init; }

    /// <summary>Checks whatever else must hold once it has completed.</summary>
    public Func<Task> CheckCompleted { get; init; } = static () => Task.CompletedTask;

    /// <summary>The steps that a person takes to complete it.</summary>
    public Func<Task> Finish { get; init; } = static () => Task.CompletedTask;
}

/// <param name="Prepare">Sets up a scenario for a volume of the given name, which exists.</param>
internal sealed record OperationRow(Successor Successor, Func<OperationScenarios, string, Task<Scenario>> Prepare)
{
    /// <summary>The replicas of each pool. A scenario that stops an OSD needs two.</summary>
    public int Replicas { get; init; } = 1;
}

/// <summary>The table of all kinds of operation, and the preparation of each.</summary>
internal sealed class OperationScenarios(OperationCluster local) : IAsyncDisposable
{
    private const int Size = 256 << 10;
    private const int GatewayPort = 7480;

    private readonly byte[] _original = RandomNumberGenerator.GetBytes(Size);
    private readonly byte[] _changed = RandomNumberGenerator.GetBytes(Size);
    private OperationCluster? _remote;
    private GatewayProcess? _gateway;
    private AWSCredentials? _remoteUser;
    private AWSCredentials? _garbageOwner;

    public static Dictionary<OperationType, OperationRow> Table { get; } =
        new()
        {
            [OperationType.Drain] = new(Successor.Leader, static (s, name) => s.OnOsdAsync(name, "osd drain 1")),
            [OperationType.Replace] = new(Successor.Leader, static (s, name) => s.OnOsdAsync(name, "osd replace 1")),
            [OperationType.Retire] = new(Successor.Leader, static (s, name) => s.OnOsdAsync(name, "osd retire 1")),
            [OperationType.RemoveHost] = new(Successor.Leader, static (s, name) => s.OnOsdAsync(name, "host rm host1")),
            [OperationType.RotateCa] = new(Successor.Leader, static (s, name) => s.RotateCaAsync(name)),
            [OperationType.Import] = new(Successor.Person, static (s, name) => s.ImportAsync(name)),
            [OperationType.ImportDiff] = new(Successor.Person, static (s, name) => s.ImportDiffAsync(name)),
            [OperationType.Export] = new(Successor.Person, static (s, name) => s.ExportAsync(name)),
            [OperationType.Mirror] = new(Successor.Person, static (s, name) => s.MirrorAsync(name)),
            [OperationType.Restore] = new(Successor.Worker, static (s, name) => s.RestoreAsync(name)),
            [OperationType.Shrink] = new(Successor.Worker, static (s, name) => s.ShrinkAsync(name)),
            [OperationType.Flatten] = new(Successor.Worker, static (s, name) => s.FlattenAsync(name)),
            [OperationType.Copy] = new(Successor.Worker, static (s, name) => s.CopyAsync(name)) { Replicas = 2 },
            [OperationType.Move] = new(Successor.Worker, static (s, name) => s.MoveAsync(name)) { Replicas = 2 },
            [OperationType.Backup] = new(Successor.Worker, static (s, name) => s.BackupAsync(name)),
            [OperationType.BackupVerify] = new(Successor.Worker, static (s, name) => s.VerifyAsync(name)),
            [OperationType.BackupRestore] = new(Successor.Worker, static (s, name) => s.RestoreBackupAsync(name))
            {
                Replicas = 2,
            },
            [OperationType.Scrub] = new(Successor.Worker, static (s, name) => s.ScrubAsync(name)) { Replicas = 2 },
            [OperationType.S3Maintenance] = new(Successor.Gateway, static (s, _) => s.CollectGarbageAsync())
            {
                Replicas = 2,
            },
            [OperationType.BucketCopy] = new(Successor.Repetition, static (s, name) => s.CopyBucketAsync(name))
            {
                Replicas = 2,
            },
        };

    public async Task<Scenario> PrepareAsync(OperationRow row, string name)
    {
        await local.CreateVolumeAsync(name, _original);
        return await row.Prepare(this, name);
    }

    public async ValueTask DisposeAsync()
    {
        if (_gateway is not null)
        {
            await _gateway.DisposeAsync();
        }

        if (_remote is not null)
        {
            await _remote.DisposeAsync();
        }
    }

    /// <summary>Describes a command that is held by pausing all I/O of a cluster.</summary>
    private static Scenario Paused(
        OperationCluster paused,
        string arguments,
        Func<Task<byte[]?>> read,
        byte[]? ifCanceled,
        byte[] ifCompleted
    ) =>
        new($"cairn {arguments}", read, ifCanceled, ifCompleted)
        {
            Hold = () => paused.RunAsync("osd set pause"),
            Release = () => paused.RunAsync("osd unset pause"),
        };

    private Func<Task<byte[]?>> Content(string name, string pool = "vms") => () => local.ReadAsync(pool, name);

    private string GetFile(string name) => Path.Combine(local.Cluster.DataDirectory, name);

    private async Task StopSecondOsdAsync()
    {
        await local.Cluster.WaitForCleanAsync();
        await local.Cluster.DevAsync("kill", "osd.1");
    }

    private async Task<Scenario> OnOsdAsync(string name, string arguments)
    {
        await local.Cluster.WaitForCleanAsync();
        return new Scenario($"cairn {arguments}", Content(name), _original, _original)
        {
            Hold = () => Task.WhenAll(local.RunAsync("osd set nobackfill"), local.RunAsync("osd set norecover")),
            Release = () => Task.WhenAll(local.RunAsync("osd unset nobackfill"), local.RunAsync("osd unset norecover")),
        };
    }

    private Task<Scenario> RotateCaAsync(string name)
    {
        Scenario rotation = new("cairn auth rotate-ca", Content(name), _original, _original)
        {
            Hold = static () => Task.CompletedTask,
            Release = static () => Task.CompletedTask,
            Finish = async () =>
            {
                await TakeStepAsync();
                await TakeStepAsync();
            },
        };
        return Task.FromResult(rotation);

        // A step is refused until all daemons have followed the previous one.
        Task TakeStepAsync() =>
            Hang.UntilAsync(() => local.Cluster.TryCairnAsync("auth", "rotate-ca"), static run => run.ExitCode == 0);
    }

    private async Task<Scenario> ImportAsync(string name)
    {
        // The repetition fails without --raw, and has another size without --size.
        byte[] image = [.. "rbd diff v1\n"u8, .. _changed[12..]];
        await File.WriteAllBytesAsync(GetFile(name), image);
        string command = $"volume import {GetFile(name)} vms/{name}-new --raw --size {2 * Size}";
        Scenario scenario = Paused(
            local,
            command,
            Content($"{name}-new"),
            ifCanceled: null,
            [.. image, .. new byte[Size]]
        );
        return scenario with { File = GetFile(name) };
    }

    private async Task<Scenario> ImportDiffAsync(string name)
    {
        VolumePool pool = await local.CreateVolumeAsync($"{name}-source", _original);
        await OverwriteAsync($"{name}-source");
        await using FileStream diff = File.Create(GetFile(name));
        await pool.Transfer.ExportDiffAsync($"{name}-source", diff, from: "s");
        Scenario scenario = Paused(
            local,
            $"volume import-diff {GetFile(name)} vms/{name}",
            Content(name),
            _original,
            _changed
        );
        return scenario with { File = GetFile(name) };
    }

    private async Task<Scenario> ExportAsync(string name)
    {
        await OverwriteAsync(name);
        string file = GetFile(name);
        Scenario scenario = Paused(local, $"volume export vms/{name}@s {file}", ReadAsync, ifCanceled: null, _original);
        return scenario with { File = GetFile(name) };

        async Task<byte[]?> ReadAsync() => File.Exists(file) ? await File.ReadAllBytesAsync(file) : null;
    }

    private async Task<Scenario> RestoreAsync(string name)
    {
        await OverwriteAsync(name);
        return Paused(local, $"volume restore vms/{name}@s", Content(name), _changed, _original);
    }

    private Task<Scenario> ShrinkAsync(string name)
    {
        byte[] regrown = [.. _original[..4096], .. new byte[Size - 4096]];
        string command = $"volume resize vms/{name} 4096 --allow-shrink";
        return Task.FromResult(Paused(local, command, GrowAndReadAsync, regrown, regrown));

        async Task<byte[]?> GrowAndReadAsync()
        {
            await local.RunAsync($"volume resize vms/{name} {Size}");
            return await local.ReadAsync("vms", name);
        }
    }

    private async Task<Scenario> FlattenAsync(string name)
    {
        string clone = $"{name}-clone";
        VolumePool pool = await local.Admin.Volumes.OpenPoolAsync("vms");
        await pool.Clones.CreateAsync(name, "s", clone);
        return Paused(local, $"volume flatten vms/{clone}", ReadIfFlatAsync, ifCanceled: null, _original);

        async Task<byte[]?> ReadIfFlatAsync()
        {
            VolumeInfo volume = await pool.GetAsync(clone);
            return volume.IsClone ? null : await local.ReadAsync("vms", clone);
        }
    }

    private Task<Scenario> CopyAsync(string name) => FillNewPoolAsync(name, $"volume cp vms/{name} {name}/new");

    private Task<Scenario> MoveAsync(string name) => FillNewPoolAsync(name, $"volume move vms/{name} {name}/new");

    private async Task<Scenario> RestoreBackupAsync(string name)
    {
        await AddBucketAsync();
        string id = await CreateBackupAsync(name);
        return await FillNewPoolAsync(name, $"backup restore bucket {id} --volume {name}/new");
    }

    /// <summary>Describes a command that creates the volume "new" in a pool that needs a stopped OSD.</summary>
    private async Task<Scenario> FillNewPoolAsync(string pool, string arguments)
    {
        await local.Cluster.CreatePoolAsync(pool, size: 2, pgs: 1);
        await local.RunAsync($"pool set {pool} min_size 2");
        return new Scenario($"cairn {arguments}", Content("new", pool), IfCanceled: null, _original)
        {
            Hold = StopSecondOsdAsync,
            Release = () => local.Cluster.DevAsync("start", "osd.1"),
        };
    }

    private async Task<Scenario> BackupAsync(string name)
    {
        OperationCluster remote = await AddBucketAsync();
        return Paused(remote, $"backup create bucket vms/{name}", ReadLastBackupAsync, ifCanceled: null, _original);
    }

    private async Task<Scenario> VerifyAsync(string name)
    {
        OperationCluster remote = await AddBucketAsync();
        string id = await CreateBackupAsync(name);
        return Paused(remote, $"backup verify bucket {id}", ReadLastBackupAsync, _original, _original);
    }

    private async Task<Scenario> MirrorAsync(string name)
    {
        if (_remote is null)
        {
            _remote = await OperationCluster.StartAsync(osds: 1);
            await local.RunAsync($"backup target add-cluster dr {_remote.Cluster.ConfPath} client.admin vms");
        }

        return Paused(_remote, $"backup create dr vms/{name}", ReadStandbyAsync, ifCanceled: null, _original);

        async Task<byte[]?> ReadStandbyAsync()
        {
            VolumePool pool = await _remote.Admin.Volumes.OpenPoolAsync("vms");
            bool isComplete = await pool.ListAsync().AnyAsync(v => v.Name == name && v.Synchronized is not null);
            return isComplete ? await _remote.ReadAsync("vms", name) : null;
        }
    }

    /// <summary>A PG defers its scrub while it is degraded.</summary>
    private Task<Scenario> ScrubAsync(string name)
    {
        Scenario scrub = new("cairn scrub --deep vms", Content(name), _original, _original)
        {
            Hold = DegradeAsync,
            Release = () => local.Cluster.DevAsync("start", "osd.1"),
        };
        return Task.FromResult(scrub);

        async Task DegradeAsync()
        {
            await StopSecondOsdAsync();
            await Hang.UntilAsync(
                () => local.Admin.Pgs.ListAsync(pool: "vms", states: ["clean"]),
                static pgs => pgs.Count == 0
            );
        }
    }

    /// <summary>Leaves the data of a replaced S3 object in a pool that needs both OSDs, and stops one of them.</summary>
    private async Task<Scenario> CollectGarbageAsync()
    {
        // All scenarios use one bucket, so that only the operation of one partition has work.
        const string BucketName = "garbage";
        if (_gateway is null)
        {
            await SetUpS3Async();
            _gateway = new GatewayProcess(local.Cluster, GatewayPort);
        }

        await _gateway.StartAsync();
        bool isFirst = _garbageOwner is null;
        _garbageOwner ??= await GatewayProcess.CreateUserAsync(local.Cluster, "owner");
        using AmazonS3Client s3 = _gateway.Connect(_garbageOwner);
        if (isFirst)
        {
            await s3.PutBucketAsync(BucketName);
        }

        byte[] live = RandomNumberGenerator.GetBytes(Size);
        await s3.PutObjectAsync(
            new()
            {
                BucketName = BucketName,
                Key = "k",
                InputStream = new MemoryStream(_original),
            }
        );
        await s3.PutObjectAsync(
            new()
            {
                BucketName = BucketName,
                Key = "k",
                InputStream = new MemoryStream(live),
            }
        );
        Assert.NotNull(await FindS3DataAsync(_original));
        await _gateway.StopAsync();

        string command = $"cairn-s3 --http {local.Cluster.Address}:{GatewayPort} --gc-delay 1ms";
        return new Scenario(command, () => FindS3DataAsync(live), live, live)
        {
            // After a cancellation the garbage may or may not remain, because an OSD already has the removal.
            CheckCompleted = async () => Assert.Null(await FindS3DataAsync(_original)),
            Hold = StopSecondOsdAsync,
            Release = () => local.Cluster.DevAsync("start", "osd.1"),
        };
    }

    /// <summary>Describes the copy of a bucket to another cluster, from a pool that needs a stopped OSD.</summary>
    private async Task<Scenario> CopyBucketAsync(string name)
    {
        if (_remote is null)
        {
            await SetUpS3Async();
            await AddBucketAsync();
        }

        using AmazonS3Client s3 = _gateway!.Connect(_remoteUser!);
        await s3.PutBucketAsync($"{name}-source");
        await s3.PutBucketAsync($"{name}-copy");
        await s3.PutObjectAsync(
            new()
            {
                BucketName = $"{name}-source",
                Key = "k",
                InputStream = new MemoryStream(_original),
            }
        );

        // This cluster has no gateway, so its bucket is filled by a copy too.
        string url = _gateway.GetUrl(isHttps: true);
        Dictionary<string, string> variables = await GetRemoteVariablesAsync();
        await local.RunAsync($"s3 user create {name}");
        string[] fill = ["s3", "bucket", "copy", $"{url}/{name}-source", name, "--owner", name];
        ProcessResult filled = await CairnExecutable.RunAsync("cairn", fill, variables);
        filled.EnsureSuccess();

        return new Scenario($"cairn s3 bucket copy {name} {url}/{name}-copy", ReadAsync, IfCanceled: null, _original)
        {
            Variables = variables,
            Hold = StopSecondOsdAsync,
            Release = () => local.Cluster.DevAsync("start", "osd.1"),
        };

        async Task<byte[]?> ReadAsync()
        {
            using AmazonS3Client reader = _gateway.Connect(_remoteUser!);
            try
            {
                using GetObjectResponse response = await reader.GetObjectAsync($"{name}-copy", "k");
                using MemoryStream content = new();
                await response.ResponseStream.CopyToAsync(content);
                return content.ToArray();
            }
            catch (AmazonS3Exception e) when (e.ErrorCode == "NoSuchKey")
            {
                return null;
            }
        }
    }

    /// <summary>Sets up S3 with a data pool that needs both OSDs.</summary>
    private async Task SetUpS3Async()
    {
        await local.Cluster.CreatePoolAsync("bulk", size: 2, pgs: 1);
        await local.RunAsync("pool set bulk min_size 2");
        await local.RunAsync("s3 setup --data-pool bulk");
    }

    private async Task<byte[]?> FindS3DataAsync(byte[] wanted)
    {
        await using CairnClient client = await local.Cluster.ConnectAsync();
        PoolContext bulk = await client.OpenPoolAsync("bulk");
        PoolContext pool = bulk.WithNamespace("s3");
        await foreach (ListedObject listed in pool.ListObjectsAsync())
        {
            try
            {
                byte[] data = await pool.ReadAsync(listed.Name);
                if (data.SequenceEqual(wanted))
                {
                    return data;
                }
            }
            catch (ObjectNotFoundException)
            {
                // It was garbage, and has just been removed.
            }
        }

        return null;
    }

    private async Task OverwriteAsync(string name)
    {
        VolumePool pool = await local.Admin.Volumes.OpenPoolAsync("vms");
        await using Volume volume = await pool.OpenAsync(name);
        await volume.WriteAsync(0, _changed);
    }

    /// <summary>Adds the backup target "bucket", unless it exists, and returns the cluster that stores it.</summary>
    private async Task<OperationCluster> AddBucketAsync()
    {
        if (_remote is not null)
        {
            return _remote;
        }

        _remote = await OperationCluster.StartAsync(osds: 1);
        await _remote.RunAsync("s3 setup --data-pool vms");
        _remoteUser = await GatewayProcess.CreateUserAsync(_remote.Cluster, "alice");
        _gateway = new GatewayProcess(_remote.Cluster, GatewayPort);
        await _gateway.StartAsync();
        using AmazonS3Client s3 = _gateway.Connect(_remoteUser);
        await s3.PutBucketAsync("backups");

        string[] add = ["backup", "target", "add", "bucket", $"{_gateway.GetUrl(isHttps: true)}/backups"];
        ProcessResult added = await CairnExecutable.RunAsync("cairn", add, await GetRemoteVariablesAsync());
        added.EnsureSuccess();
        return _remote;
    }

    /// <summary>Returns the environment with which a command of this cluster reaches the other's gateway.</summary>
    private async Task<Dictionary<string, string>> GetRemoteVariablesAsync()
    {
        ImmutableCredentials key = await _remoteUser!.GetCredentialsAsync();
        return new()
        {
            ["AWS_ACCESS_KEY_ID"] = key.AccessKey,
            ["AWS_SECRET_ACCESS_KEY"] = key.SecretKey,
            ["AWS_CA_BUNDLE"] = _gateway!.CertificatePath,
            ["CAIRN_CONF"] = local.Cluster.ConfPath,
        };
    }

    private async Task<string> CreateBackupAsync(string name)
    {
        string created = await local.RunAsync($"backup create bucket vms/{name} --format json");
        return (string)JsonNode.Parse(created)![0]!["backup"]!["id"]!;
    }

    private async Task<byte[]?> ReadLastBackupAsync()
    {
        string listed = await local.RunAsync("backup ls bucket --format json");
        JsonNode? last = JsonNode.Parse(listed)!.AsArray().LastOrDefault();
        if (last is null)
        {
            return null;
        }

        await local.RunAsync($"backup restore bucket {last["id"]} --file {GetFile("restored")}");
        return await File.ReadAllBytesAsync(GetFile("restored"));
    }
}
