using System.Diagnostics;
using System.Globalization;
using System.Text;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Client.Tests.Fakes;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Transfer;

namespace Cairn.Cli.Tests.Objects;

/// <summary>Tests `cairn put` and `cairn get` where one end is not a regular file.</summary>
public sealed class TransferTests : IAsyncDisposable
{
    private static readonly TimeSpan WaitTimeout = Hang.Limit;

    private readonly CliFixture _world = new();

    private string TempPath => _world.TempDir.Path;

    public ValueTask DisposeAsync() => _world.DisposeAsync();

    [Fact]
    public async Task Put_uploads_from_a_pipe()
    {
        string pipe = CreatePipe("pipe");
        Task writing = Task.Run(() => File.WriteAllText(pipe, "from a pipe"));
        Assert.Equal("", await RunAsync("put", pipe, "o"));
        await writing.WaitAsync(WaitTimeout);
        Assert.Equal("from a pipe", await ReadObjectAsync("o"));
    }

    [Fact]
    public async Task Get_writes_into_an_existing_pipe_instead_of_replacing_it()
    {
        await _world.Cluster.Pool.WriteFullAsync("o", "into a pipe"u8.ToArray());
        string pipe = CreatePipe("pipe");
        Task<string> reading = Task.Run(() => File.ReadAllText(pipe));
        Assert.Equal("", await RunAsync("get", "o", pipe));
        Assert.True(FileModeInfo.FromPath(pipe) is { IsRegularFile: false, IsLink: false });
        Assert.Equal("into a pipe", await reading.WaitAsync(WaitTimeout));
    }

    [Fact]
    public async Task A_pool_is_not_reported_as_missing_if_the_monitors_lost_map_history()
    {
        _world.Monitor.HistoryLoss = "";
        ErrorAssert.Printed(
            ErrorCode.PoolNotFound,
            (await _world.RunAsync("stat", "o", "-p", "later")).Error,
            "'later'"
        );
        _world.Monitor.HistoryLoss = "the monitors' map history was lost";
        string error = (await _world.RunAsync("stat", "o", "-p", "later")).Error;
        ErrorAssert.Printed(ErrorCode.HistoryDiverged, error, _world.Monitor.HistoryLoss);
        Assert.DoesNotContain(ErrorCode.PoolNotFound.GetName(), error, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_tree_with_a_directory_link_round_trips_without_following_the_link()
    {
        string outside = Directory.CreateDirectory(Path.Combine(TempPath, "outside")).FullName;
        await File.WriteAllTextAsync(Path.Combine(outside, "secret"), "not part of the tree");
        string tree = Directory.CreateDirectory(Path.Combine(TempPath, "tree")).FullName;
        Directory.CreateSymbolicLink(Path.Combine(tree, "link"), outside);
        Directory.CreateSymbolicLink(Path.Combine(tree, "self"), ".");
        string closed = Directory
            .CreateDirectory(
                Path.Combine(tree, "closed"),
                UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute
            )
            .FullName;
        await File.WriteAllTextAsync(Path.Combine(closed, "file"), "mine");

        Assert.Equal("", await RunAsync("put", "-r", tree));
        Assert.Equal(4, _world.Cluster.Objects.Count);
        string downloaded = Path.Combine(TempPath, "back");
        Assert.Equal("", await RunAsync("get", "-r", downloaded));
        Assert.Equal(outside, new FileInfo(Path.Combine(downloaded, "link")).LinkTarget);
        Assert.Equal(File.GetUnixFileMode(closed), File.GetUnixFileMode(Path.Combine(downloaded, "closed")));
        Assert.Equal("mine", await File.ReadAllTextAsync(Path.Combine(downloaded, "closed", "file")));
    }

    [Fact]
    public async Task Directories_get_their_default_permissions_only_after_the_download_is_complete()
    {
        ObjectOperation withoutItsPiece = new ObjectOperation()
            .WriteFull(new byte[4 << 20])
            .SetXattr("striper.layout", "1 4194305 4194304 00000000000000ab"u8.ToArray());
        await _world.Cluster.Pool.OperateAsync("a/b/file", withoutItsPiece);
        string downloaded = Path.Combine(TempPath, "back");
        UnixFileMode GetMode(string directory) => File.GetUnixFileMode(Path.Combine(downloaded, directory));
        Assert.NotEqual("", await RunAsync("get", "-r", downloaded));
        Assert.All(["a", "a/b"], directory =>
            Assert.Equal("0700", Convert.ToString((int)GetMode(directory) & 0x1FF, 8).PadLeft(4, '0'))
        );

        await _world.Cluster.Pool.OperateAsync(
            "a/b/file",
            new ObjectOperation().RemoveXattr("striper.layout").Remove()
        );
        await _world.Cluster.Pool.WriteFullAsync("a/b/file", "text"u8.ToArray());
        Assert.Equal("", await RunAsync("get", "-r", downloaded));
        Assert.All(["a", "a/b"], directory => Assert.Equal(File.GetUnixFileMode(downloaded), GetMode(directory)));
    }

    /// <summary>The link may come from an earlier version of the object, whose writer chose its target.</summary>
    [Fact]
    public async Task A_link_to_a_device_is_replaced_and_not_written_through()
    {
        string pipe = CreatePipe("pipe");
        string link = Path.Combine(TempPath, "link");
        File.CreateSymbolicLink(link, pipe);
        await _world.Cluster.Pool.WriteFullAsync("o", "a file"u8.ToArray());
        Assert.Equal("", await RunAsync("get", "o", link).WaitAsync(WaitTimeout));
        Assert.Equal("a file", await File.ReadAllTextAsync(link));
        Assert.Null(new FileInfo(link).LinkTarget);
    }

    [Fact]
    public async Task A_name_with_control_characters_is_listed_on_one_line()
    {
        await _world.Cluster.Pool.WriteFullAsync("x\nprecious\u001b[2J", new byte[1]);
        (_, string output, _) = await _world.RunAsync("ls", "-p", "data");
        Assert.Equal("x\\x0aprecious\\x1b[2J\n", output);
    }

    [Fact]
    public async Task Names_listed_in_a_namespace_are_accepted_by_other_commands()
    {
        await _world.Cluster.Pool.WithNamespace("n").WriteFullAsync("A", new byte[1]);
        await _world.Cluster.Pool.WriteFullAsync("n/A", new byte[1]);
        (_, string output, _) = await _world.RunAsync("ls", "-p", "data", "-N", "n");
        Assert.Equal("A\n", output);
        (_, string all, _) = await _world.RunAsync("ls", "-p", "data", "--all");
        Assert.Equal(["\tn/A", "n\tA"], all.TrimEnd('\n').Split('\n').Order(StringComparer.Ordinal));
        Assert.Equal("", await RunAsync("rm", "-N", "n", output.Trim()));
        ErrorAssert.Printed(ErrorCode.ObjectNotFound, await RunAsync("rm", "-N", "n", "A"), "'A'", "'data'", "'n'");
    }

    [Fact]
    public async Task A_broken_pipe_stops_a_listing()
    {
        for (int i = 0; i < 300; i++)
        {
            await _world.Cluster.Pool.WriteFullAsync($"{i:d1000}", new byte[1]);
        }

        using Process shell = _world.Start(
            "{ { \"$0\" ls -p data --conf \"$1\"; echo $? >&2; } | head -c 1 >/dev/null; } 2>&1"
        );
        string output = await shell.StandardOutput.ReadToEndAsync().WaitAsync(WaitTimeout);

        Assert.Equal("141\n", ErrorOutput.RemoveWaitNotices(output));
    }

    [Fact]
    public async Task A_link_uploaded_with_a_tree_can_be_downloaded_individually()
    {
        string tree = Directory.CreateDirectory(Path.Combine(TempPath, "tree")).FullName;
        File.CreateSymbolicLink(Path.Combine(tree, "link"), "target");
        Assert.Equal("", await RunAsync("put", "-r", tree));
        string link = Path.Combine(TempPath, "fetched");
        Assert.Equal("", await RunAsync("get", "link", link));
        Assert.Equal("target", new FileInfo(link).LinkTarget);
    }

    [Fact]
    public async Task A_missing_object_does_not_prevent_others_from_being_removed()
    {
        await _world.Cluster.Pool.WriteFullAsync("a", new byte[] { 1 });
        await _world.Cluster.Pool.WriteFullAsync("b", new byte[] { 1 });
        Assert.Contains(
            "'missing'",
            await RunAsync("rm", "missing", "a", "b", "--in-flight", "1"),
            StringComparison.Ordinal
        );
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => _world.Cluster.Pool.StatAsync("a"));
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => _world.Cluster.Pool.StatAsync("b"));
    }

    [Fact]
    public async Task Uploading_a_tree_that_contains_a_pipe_fails_instead_of_blocking()
    {
        string pipe = CreatePipe("pipe");
        ErrorAssert.Printed(
            ErrorCode.WrongFileType,
            await RunAsync("put", "-r", TempPath).WaitAsync(WaitTimeout),
            pipe
        );
        Assert.Equal(0, _world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task A_link_overwritten_from_a_pipe_becomes_a_regular_file()
    {
        string tree = Directory.CreateDirectory(Path.Combine(TempPath, "tree")).FullName;
        File.CreateSymbolicLink(Path.Combine(tree, "o"), "target");
        Assert.Equal("", await RunAsync("put", "-r", tree));
        string pipe = CreatePipe("pipe");
        Task writing = Task.Run(() => File.WriteAllText(pipe, "now a file"));
        Assert.Equal("", await RunAsync("put", pipe, "o"));
        await writing.WaitAsync(WaitTimeout);
        string file = Path.Combine(TempPath, "fetched");
        Assert.Equal("", await RunAsync("get", "o", file));
        Assert.Equal("now a file", await File.ReadAllTextAsync(file));
        Assert.Null(new FileInfo(file).LinkTarget);
    }

    [Fact]
    public async Task A_broken_pipe_stops_a_download()
    {
        await _world.Cluster.Pool.WriteFullAsync("o", new byte[5 * StripedObject.ObjectSize]);
        int before = Requests;
        using Process shell = _world.Start("\"$0\" get -p data --conf \"$1\" o - | head -c 1");
        await shell.WaitForExitAsync().WaitAsync(WaitTimeout);
        Assert.Equal(1, Requests - before);
    }

    [Fact]
    public async Task A_download_to_a_closed_standard_output_fails()
    {
        await _world.Cluster.Pool.WriteFullAsync("o", new byte[8]);
        using Process shell = _world.Start(
            "\"$0\" get -p data --conf \"$1\" o - 2>&1 >&- | grep -q 'output: it is closed'"
        );
        await shell.WaitForExitAsync().WaitAsync(WaitTimeout);
        Assert.Equal(0, shell.ExitCode);
    }

    [Fact]
    public async Task A_put_interrupted_while_waiting_for_input_leaves_no_objects_behind()
    {
        var written = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        foreach (FakeOsd osd in _world.Cluster.Osds)
        {
            osd.ChooseAction = op =>
            {
                // The first write is the intent record. The command waits for input only after it has sent a stripe
                // unit.
                if (op.Steps[0] is Cairn.Objects.Operations.WriteFullOp)
                {
                    written.TrySetResult();
                }

                return FakeOsdAction.Reply;
            };
        }

        using Process put = _world.Start("exec \"$0\" put --striped -p data --conf \"$1\" - o");
        await put.StandardInput.BaseStream.WriteAsync(new byte[2 * StripedObject.ObjectSize]);
        await put.StandardInput.BaseStream.FlushAsync();
        await written.Task.WaitAsync(WaitTimeout);
        using Process kill = Process.Start("kill", [put.Id.ToString(CultureInfo.InvariantCulture)]);
        await put.WaitForExitAsync().WaitAsync(WaitTimeout);
        Assert.Equal(ExitCode.Interrupted, put.ExitCode);
        Assert.Equal(0, _world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task Recursive_rm_ignores_objects_that_are_removed_concurrently()
    {
        await _world.Cluster.Pool.WriteFullAsync("a/1", new byte[1]);
        await _world.Cluster.Pool.WriteFullAsync("a/2", new byte[1]);
        foreach (FakeOsd osd in _world.Cluster.Osds)
        {
            osd.ChooseAction = op =>
            {
                if (op.Steps is [.., RemoveOp])
                {
                    _world.Cluster.Objects.Apply(
                        new OsdOp(new RequestId(1, op.Id.Sequence), op.Pg, op.Object, op.MapEpoch, op.Steps),
                        _world.Cluster.Map
                    );
                }

                return FakeOsdAction.Reply;
            };
        }

        Assert.Equal("", await RunAsync("rm", "-r", "--prefix", "a/"));
        Assert.Equal(0, _world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task A_tree_download_skips_removed_objects_and_reports_invalid_names()
    {
        await _world.Cluster.Pool.WriteFullAsync("a", new byte[1]);
        await _world.Cluster.Pool.WriteFullAsync("gone", new byte[1]);
        await _world.Cluster.Pool.WriteFullAsync("no//file", new byte[1]);
        foreach (FakeOsd osd in _world.Cluster.Osds)
        {
            osd.ChooseAction = op =>
            {
                if (op.Object?.Name == "gone")
                {
                    _world.Cluster.Objects.Apply(
                        new OsdOp(new RequestId(1, op.Id.Sequence), op.Pg, op.Object, op.MapEpoch, [new RemoveOp()]),
                        _world.Cluster.Map
                    );
                }

                return FakeOsdAction.Reply;
            };
        }

        string downloaded = Path.Combine(TempPath, "back");
        ErrorAssert.Printed(ErrorCode.UnsafePath, await RunAsync("get", "-r", downloaded), "'no//file'");
        Assert.Equal(["a"], Directory.EnumerateFileSystemEntries(downloaded).Select(Path.GetFileName));
    }

    [Fact]
    public async Task A_tree_upload_skips_files_that_are_deleted_concurrently()
    {
        string tree = Directory.CreateDirectory(Path.Combine(TempPath, "tree")).FullName;
        await File.WriteAllTextAsync(Path.Combine(tree, "a"), "1");
        await File.WriteAllTextAsync(Path.Combine(tree, "b"), "2");
        foreach (FakeOsd osd in _world.Cluster.Osds)
        {
            osd.ChooseAction = op =>
            {
                File.Delete(Path.Combine(tree, op.Object!.Name == "a" ? "b" : "a"));
                return FakeOsdAction.Reply;
            };
        }

        Assert.Equal("", await RunAsync("put", "-r", tree, "--in-flight", "1"));
        Assert.Equal(1, _world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task A_private_file_stays_private_when_a_download_replaces_it()
    {
        await _world.Cluster.Pool.WriteFullAsync("o", "new"u8.ToArray());
        string file = Path.Combine(TempPath, "file");
        await File.WriteAllTextAsync(file, "old");
        File.SetUnixFileMode(file, UnixFileMode.UserRead | UnixFileMode.UserWrite);
        Assert.Equal("", await RunAsync("get", "o", file));
        Assert.Equal("new", await File.ReadAllTextAsync(file));
        Assert.Equal(UnixFileMode.UserRead | UnixFileMode.UserWrite, File.GetUnixFileMode(file));
    }

    [Fact]
    public async Task A_file_name_of_maximum_length_round_trips()
    {
        string name = new('n', 255);
        string tree = Directory.CreateDirectory(Path.Combine(TempPath, "tree")).FullName;
        await File.WriteAllTextAsync(Path.Combine(tree, name), "long");
        Assert.Equal("", await RunAsync("put", "-r", tree));
        string downloaded = Path.Combine(TempPath, "back");
        Assert.Equal("", await RunAsync("get", "-r", downloaded));
        Assert.Equal("long", await File.ReadAllTextAsync(Path.Combine(downloaded, name)));
        Assert.Single(Directory.EnumerateFileSystemEntries(downloaded));
    }

    private int Requests => _world.Cluster.Osds.Sum(static o => o.Received);

    private async Task<string> ReadObjectAsync(string name) =>
        Encoding.UTF8.GetString(await _world.Cluster.Pool.ReadAsync(name));

    private string CreatePipe(string name)
    {
        string path = Path.Combine(TempPath, name);
        using Process mkfifo = Process.Start("mkfifo", [path]);
        mkfifo.WaitForExit();
        return path;
    }

    /// <returns>The command's standard error, which is empty on success.</returns>
    private async Task<string> RunAsync(params string[] args)
    {
        (int code, _, string error) = await _world.RunAsync([.. args, "-p", "data"]);
        Assert.Equal(code == ExitCode.Success, error.Length == 0);
        return error;
    }
}
