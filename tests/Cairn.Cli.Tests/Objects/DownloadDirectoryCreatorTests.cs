using Cairn.Control;
using Cairn.Transfer;

namespace Cairn.Cli.Tests.Objects;

public sealed class DownloadDirectoryCreatorTests
{
    [Fact]
    public void Concurrent_tasks_can_prepare_the_same_directories()
    {
        using TestDirectory root = new();
        DownloadDirectoryCreator creator = new(root.Path);
        Parallel.For(0, 4000, new ParallelOptions { MaxDegreeOfParallelism = 16 }, i =>
        {
            string directory = Path.Combine(root.Path, $"{i / 400}", $"{i / 40}", $"{i / 8}");
            creator.EnsureDirectory(directory);
            File.WriteAllText(Path.Combine(directory, $"{i}"), "");
        });
        Assert.Equal(4000, Directory.EnumerateFiles(root.Path, "*", SearchOption.AllDirectories).Count());
    }

    [Fact]
    public void Nothing_is_written_through_a_symbolic_link()
    {
        using TestDirectory root = new();
        using TestDirectory elsewhere = new();
        Directory.CreateSymbolicLink(Path.Combine(root.Path, "link"), elsewhere.Path);
        Assert.Throws<AdminException>(() =>
            new DownloadDirectoryCreator(root.Path).EnsureDirectory(Path.Combine(root.Path, "link", "below"))
        );
        Assert.Empty(Directory.EnumerateFileSystemEntries(elsewhere.Path));
    }
}
