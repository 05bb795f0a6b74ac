using System.Diagnostics;
using System.Globalization;
using System.Text;
using Cairn.Cli.Objects;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Client.Tests.Fakes;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Cli.Tests.Objects;

/// <summary>`cairn put` and `cairn get`, where one end is no plain file.</summary>
public sealed class TransferTests : IAsyncDisposable
{
    private static readonly TimeSpan Patience = Hang.Limit;

    private readonly CommandWorld _world = new();

    private string Folder => _world.Folder.Path;

    public ValueTask DisposeAsync() => _world.DisposeAsync();

    [Fact]
    public async Task What_comes_out_of_a_pipe_is_stored()
    {
        string pipe = MakePipe("pipe");
        Task writing = Task.Run(() => File.WriteAllText(pipe, "from a pipe"));
        Assert.Equal("", await RunAsync("put", pipe, "o"));
        await writing.WaitAsync(Patience);
        Assert.Equal("from a pipe", await StoredAsync("o"));
    }

    [Fact]
    public async Task An_object_is_written_into_a_pipe_not_put_in_its_place()
    {
        await _world.Cluster.Pool.WriteFullAsync("o", "into a pipe"u8.ToArray());
        string pipe = MakePipe("pipe");
        Task<string> reading = Task.Run(() => File.ReadAllText(pipe));
        Assert.Equal("", await RunAsync("get", "o", pipe));
        Assert.True(FileKind.At(pipe) is { IsPlain: false, IsLink: false });
        Assert.Equal("into a pipe", await reading.WaitAsync(Patience));
    }

    [Fact]
    public async Task A_pool_that_the_monitors_may_have_forgotten_is_not_said_not_to_exist()
    {
        _world.Monitor.PastLost = "";
        ErrorAssert.Printed(ErrorCode.PoolNotFound, (await _world.RunAsync("stat", "o", "-p", "later")).Error, "'later'");
        _world.Monitor.PastLost = "the monitors have lost a part of their past";
        string error = (await _world.RunAsync("stat", "o", "-p", "later")).Error;
        ErrorAssert.Printed(ErrorCode.HistoryDiverged, error, _world.Monitor.PastLost);
        Assert.DoesNotContain(ErrorCode.PoolNotFound.Name(), error, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_tree_with_a_link_to_a_directory_comes_back_as_it_was_and_nothing_from_there_goes_in()
    {
        string outside = Directory.CreateDirectory(Path.Combine(Folder, "outside")).FullName;
        await File.WriteAllTextAsync(Path.Combine(outside, "secret"), "not part of the tree");
        string tree = Directory.CreateDirectory(Path.Combine(Folder, "tree")).FullName;
        Directory.CreateSymbolicLink(Path.Combine(tree, "link"), outside);
        Directory.CreateSymbolicLink(Path.Combine(tree, "self"), ".");
        string closed = Directory.CreateDirectory(
            Path.Combine(tree, "closed"), UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute).FullName;
        await File.WriteAllTextAsync(Path.Combine(closed, "file"), "mine");

        Assert.Equal("", await RunAsync("put", "-r", tree));
        Assert.Equal(4, _world.Cluster.Objects.Count);
        string back = Path.Combine(Folder, "back");
        Assert.Equal("", await RunAsync("get", "-r", back));
        Assert.Equal(outside, new FileInfo(Path.Combine(back, "link")).LinkTarget);
        Assert.Equal(File.GetUnixFileMode(closed), File.GetUnixFileMode(Path.Combine(back, "closed")));
        Assert.Equal("mine", await File.ReadAllTextAsync(Path.Combine(back, "closed", "file")));
    }

    [Fact]
    public async Task Directories_are_open_to_others_when_all_is_there_and_not_before()
    {
        ObjectOperation withoutItsPiece = new ObjectOperation().WriteFull(new byte[4 << 20]).SetXattr(
            "striper.layout", "1 4194305 4194304 00000000000000ab"u8.ToArray());
        await _world.Cluster.Pool.OperateAsync("a/b/file", withoutItsPiece);
        string back = Path.Combine(Folder, "back");
        UnixFileMode ModeOf(string folder) => File.GetUnixFileMode(Path.Combine(back, folder));
        Assert.NotEqual("", await RunAsync("get", "-r", back));
        Assert.All(["a", "a/b"], folder => Assert.Equal("0700", Convert.ToString((int)ModeOf(folder) & 0x1FF, 8).PadLeft(4, '0')));

        await _world.Cluster.Pool.RemoveAsync("a/b/file");
        await _world.Cluster.Pool.WriteFullAsync("a/b/file", "text"u8.ToArray());
        Assert.Equal("", await RunAsync("get", "-r", back));
        Assert.All(["a", "a/b"], folder => Assert.Equal(File.GetUnixFileMode(back), ModeOf(folder)));
    }

    /// <summary>It may come from an earlier version of the object, whose writer chose where it leads.</summary>
    [Fact]
    public async Task A_link_to_a_device_is_replaced_and_not_written_through()
    {
        string pipe = MakePipe("pipe");
        string link = Path.Combine(Folder, "link");
        File.CreateSymbolicLink(link, pipe);
        await _world.Cluster.Pool.WriteFullAsync("o", "a file"u8.ToArray());
        Assert.Equal("", await RunAsync("get", "o", link).WaitAsync(Patience));
        Assert.Equal("a file", await File.ReadAllTextAsync(link));
        Assert.Null(new FileInfo(link).LinkTarget);
    }

    [Fact]
    public async Task A_name_with_control_characters_is_one_line_of_a_list()
    {
        await _world.Cluster.Pool.WriteFullAsync("x\nprecious\u001b[2J", new byte[1]);
        (_, string output, _) = await _world.RunAsync("ls", "-p", "data");
        Assert.Equal("x\\x0aprecious\\x1b[2J\n", output);
    }

    [Fact]
    public async Task The_names_of_a_namespace_are_those_that_other_commands_take()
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
    public async Task Who_reads_no_further_ends_a_list()
    {
        for (int i = 0; i < 300; i++)
        {
            await _world.Cluster.Pool.WriteFullAsync($"{i:d1000}", new byte[1]);
        }

        using Process shell = _world.Start("{ { \"$0\" ls -p data --conf \"$1\"; echo $? >&2; } | head -c 1 >/dev/null; } 2>&1");
        Assert.Equal("141\n", await shell.StandardOutput.ReadToEndAsync().WaitAsync(Patience));
    }

    [Fact]
    public async Task A_link_that_was_stored_with_its_tree_is_fetched_alone_too()
    {
        string tree = Directory.CreateDirectory(Path.Combine(Folder, "tree")).FullName;
        File.CreateSymbolicLink(Path.Combine(tree, "link"), "target");
        Assert.Equal("", await RunAsync("put", "-r", tree));
        string link = Path.Combine(Folder, "fetched");
        Assert.Equal("", await RunAsync("get", "link", link));
        Assert.Equal("target", new FileInfo(link).LinkTarget);
    }

    [Fact]
    public async Task An_object_that_is_not_there_does_not_keep_others_from_being_removed()
    {
        await _world.Cluster.Pool.WriteFullAsync("a", new byte[] { 1 });
        await _world.Cluster.Pool.WriteFullAsync("b", new byte[] { 1 });
        Assert.Contains("'missing'", await RunAsync("rm", "missing", "a", "b", "--in-flight", "1"), StringComparison.Ordinal);
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => _world.Cluster.Pool.StatAsync("a"));
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => _world.Cluster.Pool.StatAsync("b"));
    }

    [Fact]
    public async Task A_tree_with_a_pipe_is_refused_instead_of_waited_for()
    {
        string pipe = MakePipe("pipe");
        ErrorAssert.Printed(ErrorCode.WrongFileType, await RunAsync("put", "-r", Folder).WaitAsync(Patience), pipe);
        Assert.Equal(0, _world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task What_a_pipe_replaces_is_no_link_any_more()
    {
        string tree = Directory.CreateDirectory(Path.Combine(Folder, "tree")).FullName;
        File.CreateSymbolicLink(Path.Combine(tree, "o"), "target");
        Assert.Equal("", await RunAsync("put", "-r", tree));
        string pipe = MakePipe("pipe");
        Task writing = Task.Run(() => File.WriteAllText(pipe, "now a file"));
        Assert.Equal("", await RunAsync("put", pipe, "o"));
        await writing.WaitAsync(Patience);
        string file = Path.Combine(Folder, "fetched");
        Assert.Equal("", await RunAsync("get", "o", file));
        Assert.Equal("now a file", await File.ReadAllTextAsync(file));
        Assert.Null(new FileInfo(file).LinkTarget);
    }

    [Fact]
    public async Task Who_reads_no_further_ends_the_fetching()
    {
        await _world.Cluster.Pool.WriteFullAsync("o", new byte[5 * StripedObject.ObjectSize]);
        int before = Requests;
        using Process shell = _world.Start("\"$0\" get -p data --conf \"$1\" o - | head -c 1");
        await shell.WaitForExitAsync().WaitAsync(Patience);
        Assert.Equal(1, Requests - before);
    }

    [Fact]
    public async Task Who_stops_a_command_that_waits_for_its_input_finds_nothing_left_of_it()
    {
        var written = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        foreach (FakeOsd osd in _world.Cluster.Osds)
        {
            osd.Decide = op =>
            {
                _ = op.IsWrite && written.TrySetResult();
                return Fate.Answer;
            };
        }

        using Process put = _world.Start("exec \"$0\" put --striped -p data --conf \"$1\" - o");
        await put.StandardInput.BaseStream.WriteAsync(new byte[2 * StripedObject.ObjectSize]);
        await put.StandardInput.BaseStream.FlushAsync();
        await written.Task.WaitAsync(Patience);
        using Process kill = Process.Start("kill", [put.Id.ToString(CultureInfo.InvariantCulture)]);
        await put.WaitForExitAsync().WaitAsync(Patience);
        Assert.Equal(ExitCode.Interrupted, put.ExitCode);
        Assert.Equal(0, _world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task What_somebody_else_removes_meanwhile_is_removed()
    {
        await _world.Cluster.Pool.WriteFullAsync("a/1", new byte[1]);
        await _world.Cluster.Pool.WriteFullAsync("a/2", new byte[1]);
        foreach (FakeOsd osd in _world.Cluster.Osds)
        {
            osd.Decide = op =>
            {
                if (op.Steps is [.., RemoveOp])
                {
                    _world.Cluster.Objects.Apply(
                        new OsdOp(new RequestId(1, op.Id.Sequence), op.Pg, op.Object, op.MapEpoch, op.Steps), _world.Cluster.Map);
                }

                return Fate.Answer;
            };
        }

        Assert.Equal("", await RunAsync("rm", "-r", "--prefix", "a/"));
        Assert.Equal(0, _world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task A_tree_is_fetched_without_what_goes_away_meanwhile_and_what_can_be_no_file()
    {
        await _world.Cluster.Pool.WriteFullAsync("a", new byte[1]);
        await _world.Cluster.Pool.WriteFullAsync("gone", new byte[1]);
        await _world.Cluster.Pool.WriteFullAsync("no//file", new byte[1]);
        foreach (FakeOsd osd in _world.Cluster.Osds)
        {
            osd.Decide = op =>
            {
                if (op.Object?.Name == "gone")
                {
                    _world.Cluster.Objects.Apply(
                        new OsdOp(new RequestId(1, op.Id.Sequence), op.Pg, op.Object, op.MapEpoch, [new RemoveOp()]), _world.Cluster.Map);
                }

                return Fate.Answer;
            };
        }

        string back = Path.Combine(Folder, "back");
        ErrorAssert.Printed(ErrorCode.UnsafePath, await RunAsync("get", "-r", back), "'no//file'");
        Assert.Equal(["a"], Directory.EnumerateFileSystemEntries(back).Select(Path.GetFileName));
    }

    [Fact]
    public async Task A_tree_is_stored_without_the_files_that_go_away_meanwhile()
    {
        string tree = Directory.CreateDirectory(Path.Combine(Folder, "tree")).FullName;
        await File.WriteAllTextAsync(Path.Combine(tree, "a"), "1");
        await File.WriteAllTextAsync(Path.Combine(tree, "b"), "2");
        foreach (FakeOsd osd in _world.Cluster.Osds)
        {
            osd.Decide = op =>
            {
                File.Delete(Path.Combine(tree, op.Object!.Name == "a" ? "b" : "a"));
                return Fate.Answer;
            };
        }

        Assert.Equal("", await RunAsync("put", "-r", tree, "--in-flight", "1"));
        Assert.Equal(1, _world.Cluster.Objects.Count);
    }

    [Fact]
    public async Task A_file_that_others_may_not_read_stays_so_when_an_object_takes_its_place()
    {
        await _world.Cluster.Pool.WriteFullAsync("o", "new"u8.ToArray());
        string file = Path.Combine(Folder, "file");
        await File.WriteAllTextAsync(file, "old");
        File.SetUnixFileMode(file, UnixFileMode.UserRead | UnixFileMode.UserWrite);
        Assert.Equal("", await RunAsync("get", "o", file));
        Assert.Equal("new", await File.ReadAllTextAsync(file));
        Assert.Equal(UnixFileMode.UserRead | UnixFileMode.UserWrite, File.GetUnixFileMode(file));
    }

    [Fact]
    public async Task A_name_as_long_as_file_systems_take_comes_back()
    {
        string name = new('n', 255);
        string tree = Directory.CreateDirectory(Path.Combine(Folder, "tree")).FullName;
        await File.WriteAllTextAsync(Path.Combine(tree, name), "long");
        Assert.Equal("", await RunAsync("put", "-r", tree));
        string back = Path.Combine(Folder, "back");
        Assert.Equal("", await RunAsync("get", "-r", back));
        Assert.Equal("long", await File.ReadAllTextAsync(Path.Combine(back, name)));
        Assert.Single(Directory.EnumerateFileSystemEntries(back));
    }

    private int Requests => _world.Cluster.Osds.Sum(static o => o.Received);

    private async Task<string> StoredAsync(string name) => Encoding.UTF8.GetString(await _world.Cluster.Pool.ReadAsync(name));

    private string MakePipe(string name)
    {
        string path = Path.Combine(Folder, name);
        using Process mkfifo = Process.Start("mkfifo", [path]);
        mkfifo.WaitForExit();
        return path;
    }

    /// <returns>What it said on standard error; nothing if it succeeded.</returns>
    private async Task<string> RunAsync(params string[] args)
    {
        (int code, _, string error) = await _world.RunAsync([.. args, "-p", "data"]);
        Assert.Equal(code == ExitCode.Done, error.Length == 0);
        return error;
    }
}
