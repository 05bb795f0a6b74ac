using System.Diagnostics;
using Cairn.Admin.Operations;
using Cairn.Admin.Pgs;
using Cairn.Admin.Volumes;
using Cairn.Client;
using Cairn.Control;
using Cairn.Transfer;
using Cairn.Volumes;

namespace Cairn.Admin.Tests;

/// <summary>Tests the operations on volumes. Cairn.Cluster.Tests covers all kinds with real processes.</summary>
[Collection(nameof(ClusterFixture))]
public sealed class OperationAdminTests(ClusterFixture fixture)
{
    private static readonly byte[] Content = [.. Enumerable.Repeat((byte)7, 4096)];

    private InProcessCluster Cluster => fixture.Cluster;

    [Fact]
    public async Task A_worker_completes_a_copy_and_exports_are_listed_by_their_outcome()
    {
        await using CairnAdmin admin = Connect("client.admin");
        await Cluster.CairnAsync("pool", "create", "copied");
        VolumePath source = new("copied", "a");
        VolumePath target = new("copied", "b");
        await admin.Volumes.ImportAsync(source, new MemoryStream(Content), new(), new TransferCounter());

        StartedOperation<VolumeInfo> copy = await admin.Volumes.BeginCopyAsync(source, target);
        await copy.LeaveToClusterAsync();
        await admin.Operations.WaitAsync(copy.Id, TimeSpan.FromMinutes(5));

        MemoryStream exported = new();
        await admin.Volumes.ExportAsync(target, "-", exported, isDiff: false, since: null, new TransferCounter());
        Assert.Equal(Content, exported.ToArray());
        Assert.DoesNotContain(await admin.Operations.ListAsync(), static o => o.Target == "copied/b");
        Assert.Contains(await admin.Operations.ListAllAsync(), static o => o.Target == "copied/b");

        await Cluster.TryCairnAsync("volume", "export", "copied/b", "/dev/full");
        OperationInfo aborted = (await admin.Operations.ListAllAsync())[^1];
        Assert.Equal(OperationState.Aborted, aborted.State);
        AdminException error = await Assert.ThrowsAsync<AdminException>(() => admin.Operations.WaitAsync(aborted.Id));
        Assert.Equal(ErrorCode.IoError, error.Reason);
    }

    [Fact]
    public async Task Only_its_owner_resumes_an_import_and_must_name_its_file_again()
    {
        await Cluster.CairnAsync("pool", "create", "resumed");
        await Cluster.CairnAsync(
            "auth",
            "add",
            "client.resumer",
            "mon",
            "allow *, profile gateway user=client.admin",
            "osd",
            "allow *"
        );
        await Cluster.CairnAsync("auth", "issue", "client.resumer");
        await using CairnAdmin admin = Connect("client.admin");
        await using CairnAdmin owner = Connect("client.resumer");
        await using CairnAdmin throughGateway = owner.ActAs("client.admin");

        string file = Path.Combine(Cluster.DataDirectory, "resumed.raw");
        await File.WriteAllBytesAsync(file, Content);
        VolumeImportOptions raw = new() { SkipFormatCheck = true };
        using CancellationTokenSource interruption = new();
        await using InterruptingFile input = new(file, interruption);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() =>
            owner.Volumes.ImportAsync(new("resumed", "a"), input, raw, new TransferCounter(), interruption.Token)
        );
        ulong id = (await admin.Operations.ListAsync())[^1].Id;

        foreach (CairnAdmin other in new[] { admin, throughGateway })
        {
            var refusal = await Assert.ThrowsAsync<AdminException>(() =>
                other.Operations.ResumeAndWaitAsync(id, new(), new TransferFile(file, FileAccess.Read))
            );
            Assert.Equal(ErrorCode.Refused, refusal.Reason);
        }

        string otherFile = Path.Combine(Cluster.DataDirectory, "other.raw");
        await File.WriteAllBytesAsync(otherFile, Content);
        TransferFile?[] wrongFiles = [null, new(otherFile, FileAccess.Read), new(file, FileAccess.Write)];
        foreach (TransferFile? wrongFile in wrongFiles)
        {
            var refusal = await Assert.ThrowsAsync<AdminException>(() =>
                owner.Operations.ResumeAndWaitAsync(id, new(), wrongFile)
            );
            Assert.Equal(ErrorCode.InvalidArgument, refusal.Reason);
        }

        await AssertPipeIsRefusedAsync(owner, id, file);

        OperationInfo interrupted = await admin.Operations.GetAsync(id);
        Assert.Contains($"'cairn operation resume {id} --from FILE'", interrupted.Status, StringComparison.Ordinal);

        CliResult resumed = await Cluster.TryCairnAsync(
            "operation",
            "resume",
            $"{id}",
            "--from",
            file,
            "--id",
            "resumer"
        );
        Assert.Contains(file, resumed.Error, StringComparison.Ordinal);
        Assert.StartsWith($"operation {id} has completed", resumed.Output, StringComparison.Ordinal);
    }

    [Fact]
    [Soak]
    public async Task A_scrub_outlasts_its_timeout_and_never_moves_on_to_another_pool_of_the_same_name()
    {
        // The OSDs of this cluster accept no scrubs.
        await using CairnAdmin admin = Connect("client.admin");
        await Cluster.CairnAsync("pool", "create", "scrubbed");
        StartedOperation<ScrubResult> canceled = await admin.Pgs.BeginScrubAsync(["scrubbed"], ScrubDepth.Deep);
        await admin.Operations.CancelAsync(canceled.Id);
        AdminException error = await Assert.ThrowsAsync<AdminException>(() => canceled.RunAsync(new()));
        Assert.Equal(ErrorCode.OperationCanceled, error.Reason);

        var repair = await admin.Pgs.BeginScrubAsync(["scrubbed"], ScrubDepth.Repair, TimeSpan.FromTicks(1));
        error = await Assert.ThrowsAsync<AdminException>(() => repair.RunAsync(new()));
        Assert.Equal(ErrorCode.TimedOut, error.Reason);
        await Cluster.CairnAsync("pool", "rm", "scrubbed", "scrubbed", "--yes-i-really-mean-it");
        await Cluster.CairnAsync("pool", "create", "scrubbed");

        OperationInfo ended = await admin.Operations.WaitAsync(repair.Id, TimeSpan.FromMinutes(5));
        Assert.Equal("scrubbed (repair)", ended.Target);
        Assert.EndsWith("no longer exist", ended.Status, StringComparison.Ordinal);
    }

    /// <summary>Puts a pipe in place of an interrupted import's file for one attempt to resume it.</summary>
    private static async Task AssertPipeIsRefusedAsync(CairnAdmin owner, ulong id, string file)
    {
        string saved = $"{file}.saved";
        File.Move(file, saved);
        using Process mkfifo = Process.Start("mkfifo", [file]);
        await mkfifo.WaitForExitAsync();

        // This is checked first, because a resume that accepted the pipe would block in opening it.
        Assert.Equal("", VolumeFileTransfer.GetLastingPath(file));
        var refusal = await Assert.ThrowsAsync<AdminException>(() =>
            owner.Operations.ResumeAndWaitAsync(id, new(), new TransferFile(file, FileAccess.Read))
        );
        Assert.Equal(ErrorCode.InvalidArgument, refusal.Reason);
        Assert.Contains("a regular file", refusal.Message, StringComparison.Ordinal);

        File.Move(saved, file, overwrite: true);
    }

    private CairnAdmin Connect(string client) => new(CairnClientOptions.FromFile(Cluster.ConfPath, client));

    /// <summary>Interrupts an import at its second read. The first one precedes its operation.</summary>
    private sealed class InterruptingFile(string path, CancellationTokenSource interruption)
        : FileStream(path, FileMode.Open, FileAccess.Read)
    {
        private int _reads;

        public override async ValueTask<int> ReadAsync(
            Memory<byte> buffer,
            CancellationToken cancellationToken = default
        )
        {
            _reads++;
            if (_reads > 1)
            {
                await interruption.CancelAsync();
            }

            return await base.ReadAsync(buffer, interruption.Token);
        }
    }
}
