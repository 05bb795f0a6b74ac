using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

/// <summary>Mistyped input is reported in the user's own terms, before the cluster is contacted.</summary>
public sealed class InputErrorTests : IAsyncDisposable
{
    private readonly CliFixture _world = new();

    public ValueTask DisposeAsync() => _world.DisposeAsync();

    [Theory]
    [InlineData("999.1.1.1", false)]
    [InlineData("10.0.0.1.5:3300", false)]
    [InlineData("10.0.1", false)]
    [InlineData("10.0.0.1", true)]
    [InlineData("[fd00::1]:3300", true)]
    [InlineData("1.example", true)]
    public async Task A_malformed_IP_address_is_rejected_as_a_monitor_address(string address, bool isAddress)
    {
        (int code, _, string error) = await _world.RunAsync("mon", "add", "x", address);
        Assert.Equal(isAddress ? (ExitCode.Success, 1) : (ExitCode.Usage, 0), (code, _world.Monitor.Commands.Count));
        Assert.Equal(!isAddress, error.Contains($"'{address}'", StringComparison.Ordinal));
    }

    [Fact]
    public async Task A_directory_is_rejected_as_a_volume_image()
    {
        (int code, _, string error) = await _world.RunAsync("volume", "import", _world.TempDir.Path, "data/v");
        Assert.Equal(ExitCode.Usage, code);
        ErrorAssert.Printed(ErrorCode.Usage, error, _world.TempDir.Path);
    }

    [Theory]
    [InlineData("volume export data/v --sparse", "'--sparse'")]
    [InlineData("get name -x -p data", "'-x'")]
    [InlineData("volume export data/v /dev/fd/9999", "not passed")]
    [InlineData("volume export data/v \uFFFD", "UTF-8")]
    [InlineData("volume rm data/v --retention 7", "7d")]
    [InlineData("volume resize data/v -10M", "+50G")]
    public async Task Input_that_could_be_misread_destructively_is_rejected(string command, string expected)
    {
        (_, _, string error) = await _world.RunAsync(command.Split(' '));
        ErrorAssert.Printed(ErrorCode.Usage, error, expected);
    }

    [Fact]
    public async Task The_parent_of_a_linked_directory_is_the_parent_of_its_target()
    {
        string root = _world.TempDir.Path;
        Directory.CreateDirectory($"{root}/disk/backup");
        File.CreateSymbolicLink($"{root}/backup", "disk/backup");
        await _world.RunAsync(
            "crush",
            "build",
            "--num-osds",
            "2",
            "root",
            "straw2",
            "0",
            "-o",
            $"{root}/backup/../map"
        );
        Assert.Equal((true, false), (File.Exists($"{root}/disk/map"), File.Exists($"{root}/map")));
    }

    [Theory]
    [InlineData("tuesday")]
    [InlineData("data/v@")]
    public async Task An_invalid_end_of_a_volume_diff_is_rejected(string to)
    {
        (int code, _, string error) = await _world.RunAsync("volume", "diff", "data/v@monday", to);
        Assert.Equal(ExitCode.Usage, code);
        ErrorAssert.Printed(ErrorCode.Usage, error, $"'{to}'");
    }

    [Theory]
    [InlineData("")]
    [InlineData("web1")]
    public async Task A_detach_from_one_virtual_machine_cannot_be_forced(string name)
    {
        (int code, _, string error) = await _world.RunAsync("volume", "detach", "data/v", "--force", "--vm", name);
        Assert.Equal(ExitCode.Usage, code);
        ErrorAssert.Printed(ErrorCode.Usage, error, "--vm");
    }

    [Theory]
    [InlineData("", ErrorCode.Usage)]
    [InlineData("new/", ErrorCode.Usage)]
    [InlineData("missing/backup", ErrorCode.FileNotFound)]
    public async Task A_backup_requires_a_file_name_in_an_existing_directory(string path, ErrorCode expected)
    {
        (int code, _, string error) = await _world.RunAsync("mon", "backup", Path.Combine(_world.TempDir.Path, path));
        Assert.NotEqual(ExitCode.Success, code);
        ErrorAssert.Printed(expected, error);
    }
}
