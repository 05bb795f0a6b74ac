using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Text.Json.Nodes;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Hosting.Certificates;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Releases;

/// <summary>
/// Starts the current executable on the files of a cluster that a release wrote (see the script create-cluster). Its
/// daemons were killed years ago, while one OSD was down. If this test fails after a format change, add a conversion;
/// never replace the archive.
/// </summary>
public sealed class ReleasedClusterTests : IAsyncDisposable
{
    private static readonly byte[] NewData = "written after the upgrade"u8.ToArray();

    private readonly TestCluster _cluster = new();

    public ValueTask DisposeAsync() => _cluster.DisposeAsync();

    [Theory]
    [InlineData("0.1")]
    public async Task The_cluster_of_a_release_keeps_its_content_and_accepts_writes(string release)
    {
        ClusterLimit.RecordStart();
        ReleaseManifest manifest = await UnpackAsync(release);
        await RelocateAsync(manifest);
        RenewCertificates();
        await _cluster.DevAsync("start", "all");
        await _cluster.WaitForCleanAsync();
        await using CairnClient client = await _cluster.ConnectAsync();

        Assert.Matches(@"osd_max_backfills\s+3", await _cluster.CairnAsync("config", "dump"));
        foreach (ExpectedNamespace expected in manifest.Namespaces)
        {
            await VerifyObjectsAsync(client, expected);
        }

        await VerifyVolumesAsync(manifest);
        await RestoreBackupsAsync(manifest);
        await VerifyAndChangeBucketAsync(manifest.Bucket);
        await ChangeObjectsAsync(client, manifest);
        await ChangeAndBackUpVolumeAsync(client, "replicated", "plain");
        await ChangeAndBackUpVolumeAsync(client, "erasure", "encrypted");

        // The command fails if a secret is unreadable.
        await _cluster.CairnAsync("secret", "check");
        await VerifySecretKeyIsSealedAsync(client, manifest.Bucket);

        // The command fails if it finds an inconsistency.
        string[] pools = ["replicated", "erasure", "s3", "s3-data", "cairn-backup"];
        await Task.WhenAll(pools.Select(pool => _cluster.CairnAsync("scrub", "--deep", pool)));
    }

    private async Task<ReleaseManifest> UnpackAsync(string release)
    {
        // The framework's tar reader does not support sparse files.
        string archive = Path.Combine(AppContext.BaseDirectory, "Releases", $"{release}.tar.gz");
        Directory.CreateDirectory(_cluster.DataDirectory);
        ProcessResult result = await CairnExecutable.RunAsync(
            "/usr/bin/env",
            ["tar", "-xzf", archive, "-C", _cluster.DataDirectory]
        );
        result.EnsureSuccess();
        return ReleaseManifest.Read(GetPath("manifest.json"));
    }

    /// <summary>Moves the cluster to this test's directory and address.</summary>
    private async Task RelocateAsync(ReleaseManifest manifest)
    {
        ReplaceInFile("dev.json", manifest.Directory, _cluster.DataDirectory);
        ReplaceInFile("cairn.conf", manifest.Address, _cluster.Address);
        ReplaceInFile("cairn.conf", "[global]", "[global]\n" + string.Join('\n', Timers.With([])));
        ProcessResult result = await CairnExecutable.RunAsync(
            "cairn-mon",
            ["set-addresses", "--conf", _cluster.ConfPath, "--id", "a", $"a={_cluster.Address}"]
        );
        result.EnsureSuccess();
    }

    /// <summary>
    /// Extends the validity of all certificates, so that the archive never expires. Their keys and names stay the same.
    /// </summary>
    private void RenewCertificates()
    {
        string directory = GetPath("tls");
        using (ClusterCa archived = ClusterCa.Open(directory))
        {
            archived.Renew(directory, TimeProvider.System);
        }

        using ClusterCa ca = ClusterCa.Open(directory);
        foreach (string path in Directory.GetFiles(directory, "*.*.crt"))
        {
            using X509Certificate2 old = X509Certificate2.CreateFromPem(File.ReadAllText(path));
            using X509Certificate2 renewed = ca.Reissue(old, TimeProvider.System);
            File.WriteAllText(path, renewed.ExportCertificatePem());
        }
    }

    private static async Task<PoolContext> OpenAsync(CairnClient client, ExpectedNamespace expected)
    {
        PoolContext pool = await client.OpenPoolAsync(expected.Pool);
        pool = pool.WithNamespace(expected.Namespace);
        return expected.Snapshot is { } snapshot ? pool.AtSnapshot(snapshot) : pool;
    }

    private static async Task VerifyObjectsAsync(CairnClient client, ExpectedNamespace expected)
    {
        PoolContext pool = await OpenAsync(client, expected);
        List<string> names = await pool.ListObjectsAsync().Select(static listed => listed.Name).ToListAsync();
        Assert.Equal(expected.Objects.Keys.Order(), names.Order());
        foreach ((string name, ExpectedObject content) in expected.Objects)
        {
            Assert.Equal(content.Digest, GetDigest(await pool.ReadAsync(name)));
            Assert.Equal(content.Xattrs, ToHexadecimal(await pool.GetXattrsAsync(name)));
            if (content.Omap is not null)
            {
                Assert.Equal(content.Omap, ToHexadecimal(await pool.EnumerateOmapAsync(name).ToListAsync()));
            }
        }
    }

    /// <summary>Appends to every object, which must not affect its snapshots.</summary>
    private static async Task ChangeObjectsAsync(CairnClient client, ReleaseManifest manifest)
    {
        foreach (ExpectedNamespace head in manifest.Namespaces.Where(static n => n.Snapshot is null))
        {
            PoolContext pool = await OpenAsync(client, head);
            foreach (string name in head.Objects.Keys)
            {
                byte[] before = await pool.ReadAsync(name);
                await pool.AppendAsync(name, NewData);
                Assert.Equal(GetDigest([.. before, .. NewData]), GetDigest(await pool.ReadAsync(name)));
            }
        }

        foreach (ExpectedNamespace snapshot in manifest.Namespaces.Where(static n => n.Snapshot is not null))
        {
            await VerifyObjectsAsync(client, snapshot);
        }
    }

    private async Task VerifyVolumesAsync(ReleaseManifest manifest)
    {
        foreach (string volume in manifest.Trash.Keys)
        {
            await _cluster.CairnAsync("volume", "trash", "restore", volume);
        }

        foreach ((string volume, string digest) in manifest.Volumes.Concat(manifest.Trash))
        {
            Assert.Equal((volume, digest), (volume, GetDigest(await ExportAsync(volume))));
        }
    }

    private async Task RestoreBackupsAsync(ReleaseManifest manifest)
    {
        // The targets still refer to the directory in which the cluster was created.
        Assert.Contains(
            manifest.Directory,
            await _cluster.CairnAsync("backup", "target", "ls"),
            StringComparison.Ordinal
        );
        await _cluster.CairnAsync("backup", "target", "add", "--replace", "plain", GetPath("backups/plain"));
        await _cluster.CairnAsync(
            "backup",
            "target",
            "add",
            "--replace",
            "encrypted",
            GetPath("backups/encrypted"),
            "--key-file",
            GetPath("backup.key")
        );
        foreach (ExpectedBackup backup in manifest.Backups)
        {
            Assert.Equal(backup.Digest, GetDigest(await RestoreAsync(backup.Target, backup.Id)));
        }
    }

    /// <summary>
    /// Writes to a volume, and adopts and continues the chain of backups that the release has started.
    /// </summary>
    private async Task ChangeAndBackUpVolumeAsync(CairnClient client, string pool, string target)
    {
        const int Offset = 1_234_567;
        byte[] expected = await ExportAsync($"{pool}/base");
        NewData.CopyTo(expected, Offset);
        VolumePool volumes = await VolumePool.OpenAsync(client, pool);
        await using (Volume volume = await volumes.OpenAsync("base"))
        {
            await volume.WriteAsync(Offset, NewData);
        }

        string shown = await _cluster.CairnAsync("backup", "adopt", target);
        string code = shown.Split("--confirm")[1].Trim();
        await _cluster.CairnAsync("backup", "adopt", target, "--confirm", code);

        JsonNode result = JsonNode.Parse(
            await _cluster.CairnAsync("backup", "create", target, $"{pool}/base", "--format", "json")
        )![0]!;
        Assert.False((bool)result["is_full"]!);
        Assert.Equal(GetDigest(expected), GetDigest(await RestoreAsync(target, (string)result["backup"]!["id"]!)));
    }

    private async Task VerifyAndChangeBucketAsync(ExpectedBucket bucket)
    {
        string url = $"http://{_cluster.Address}:7480";
        AmazonS3Config config = new()
        {
            ServiceURL = url,
            ForcePathStyle = true,
            Timeout = Hang.Limit,
        };
        config.SetWebProxy(new WebProxy()); // This overrides a proxy in the environment.
        using AmazonS3Client s3 = new(bucket.AccessKey, bucket.SecretKey, config);

        // S3 lists the versions of a key newest first.
        ListVersionsResponse listing = await s3.ListVersionsAsync(bucket.Name);
        Assert.Equal(
            Enumerable
                .Reverse(bucket.Versions)
                .OrderBy(static v => v.Key)
                .Select(static v => (v.Key, v.Id, v.Digest is null)),
            listing.Versions.Select(static v => (v.Key, v.VersionId, v.IsDeleteMarker == true))
        );
        foreach (ExpectedVersion version in bucket.Versions.Where(static v => v.Digest is not null))
        {
            await VerifyVersionAsync(s3, bucket.Name, version);
        }

        ExpectedUpload upload = bucket.Upload;
        CompleteMultipartUploadResponse completed = await s3.CompleteMultipartUploadAsync(
            new CompleteMultipartUploadRequest
            {
                BucketName = bucket.Name,
                Key = upload.Key,
                UploadId = upload.Id,
                PartETags = [.. upload.Etags.Select(static (etag, index) => new PartETag(index + 1, etag))],
            }
        );
        await VerifyVersionAsync(s3, bucket.Name, new ExpectedVersion(upload.Key, completed.VersionId, upload.Digest));

        // The bucket's policy allows anonymous reads below public/.
        await s3.PutObjectAsync(
            new PutObjectRequest
            {
                BucketName = bucket.Name,
                Key = "public/small",
                ContentBody = "new",
            }
        );
        using HttpClient anonymous = new(new SocketsHttpHandler { UseProxy = false }) { Timeout = Hang.Limit };
        Assert.Equal("new", await anonymous.GetStringAsync($"{url}/{bucket.Name}/public/small"));
        using HttpResponseMessage refused = await anonymous.GetAsync($"{url}/{bucket.Name}/private/large");
        Assert.Equal(HttpStatusCode.Forbidden, refused.StatusCode);
    }

    private static async Task VerifySecretKeyIsSealedAsync(CairnClient client, ExpectedBucket bucket)
    {
        PoolContext pool = await client.OpenPoolAsync("s3");
        byte[] secret = Encoding.ASCII.GetBytes(bucket.SecretKey);
        List<KeyValuePair<string, byte[]>> entries = await pool.EnumerateOmapAsync("catalog").ToListAsync();
        Assert.All(entries, entry => Assert.Equal(-1, entry.Value.AsSpan().IndexOf(secret)));
    }

    private static async Task VerifyVersionAsync(AmazonS3Client s3, string bucket, ExpectedVersion version)
    {
        using GetObjectResponse response = await s3.GetObjectAsync(bucket, version.Key, version.Id);
        using MemoryStream content = new();
        await response.ResponseStream.CopyToAsync(content);
        Assert.Equal(version.Digest, GetDigest(content.ToArray()));
        Assert.Equal(version.Key, response.Metadata["name"]);
    }

    private Task<byte[]> ExportAsync(string volume) => ReadImageAsync("volume", "export", volume);

    private Task<byte[]> RestoreAsync(string target, string backup) =>
        ReadImageAsync("backup", "restore", target, backup, "--file");

    /// <summary>Runs a command whose last argument is the file to write, and returns that file's content.</summary>
    private async Task<byte[]> ReadImageAsync(params string[] command)
    {
        string image = GetPath("image.raw");
        File.Delete(image);
        await _cluster.CairnAsync([.. command, image]);
        return await File.ReadAllBytesAsync(image);
    }

    private void ReplaceInFile(string name, string oldText, string newText)
    {
        string content = File.ReadAllText(GetPath(name));
        File.WriteAllText(GetPath(name), content.Replace(oldText, newText, StringComparison.Ordinal));
    }

    private string GetPath(string name) => Path.Combine(_cluster.DataDirectory, name);

    private static string GetDigest(byte[] data) => Convert.ToHexStringLower(SHA256.HashData(data));

    private static Dictionary<string, string> ToHexadecimal(IEnumerable<KeyValuePair<string, byte[]>> entries) =>
        entries.ToDictionary(static entry => entry.Key, static entry => Convert.ToHexStringLower(entry.Value));
}
