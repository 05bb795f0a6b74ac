using Cairn.Store.Devices;

namespace Cairn.Store.Tests;

/// <summary>
/// Creates directories on a real disk, because in-memory and container file systems do not report what is in the page
/// cache.
/// </summary>
internal static class DiskDirectory
{
    public static string Create()
    {
        foreach (string parent in new[] { Path.GetTempPath(), "/var/tmp", AppContext.BaseDirectory })
        {
            string directory = Path.Combine(parent, $"cairn-disk-{Guid.NewGuid():n}");
            Directory.CreateDirectory(directory);
            if (SupportsCacheProbing(Path.Combine(directory, "probe")))
            {
                return directory;
            }

            Directory.Delete(directory, recursive: true);
        }

        Assert.Skip("no disk-backed directory is available");
        return "";
    }

    private static bool SupportsCacheProbing(string path)
    {
        File.WriteAllBytes(path, new byte[IBlockFile.BlockSize]);
        using var file = new RawDevice(path);
        using var memory = new AlignedBuffer(IBlockFile.BlockSize);
        file.ReadBuffered(0, memory.Span);
        return file.ReadIfCached(0, memory.Span) > 0;
    }
}
