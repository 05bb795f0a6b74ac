using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

/// <summary>What people mistype is named in their own words, before the cluster is asked for anything.</summary>
public sealed class MistakeTests : IAsyncDisposable
{
    private readonly CommandWorld _world = new();

    public ValueTask DisposeAsync() => _world.DisposeAsync();

    [Theory]
    [InlineData("999.1.1.1", false)]
    [InlineData("10.0.0.1.5:3300", false)]
    [InlineData("10.0.1", false)]
    [InlineData("10.0.0.1", true)]
    [InlineData("[fd00::1]:3300", true)]
    [InlineData("1.example", true)]
    public async Task Numbers_that_are_no_address_name_no_monitor(string address, bool isAddress)
    {
        (int code, _, string error) = await _world.RunAsync("mon", "add", "x", address);
        Assert.Equal(isAddress ? (ExitCode.Done, 1) : (ExitCode.Usage, 0), (code, _world.Monitor.Commands.Count));
        Assert.Equal(!isAddress, error.Contains($"'{address}'", StringComparison.Ordinal));
    }

    [Fact]
    public async Task A_folder_is_no_image_of_a_volume()
    {
        (int code, _, string error) = await _world.RunAsync("volume", "import", _world.Folder.Path, "data/v");
        Assert.Equal(ExitCode.Usage, code);
        ErrorAssert.Printed(ErrorCode.Usage, error, _world.Folder.Path);
    }

    [Theory]
    [InlineData("", ErrorCode.Usage)]
    [InlineData("new/", ErrorCode.Usage)]
    [InlineData("missing/backup", ErrorCode.FileNotFound)]
    public async Task A_backup_needs_a_file_in_a_folder_that_is_there(string path, ErrorCode expected)
    {
        (int code, _, string error) = await _world.RunAsync("mon", "backup", Path.Combine(_world.Folder.Path, path));
        Assert.NotEqual(ExitCode.Done, code);
        ErrorAssert.Printed(expected, error);
    }
}
