using System.Formats.Tar;
using System.IO.Compression;
using System.Text;

namespace Cairn.Cli.Support;

/// <summary>
/// The archive of a support bundle. Everything goes in through <see cref="Add"/>, which takes secrets out. Any thread may call it.
/// </summary>
internal sealed class BundleFile : IDisposable
{
    private const string Folder = "cairn-support";

    private readonly Lock _lock = new();
    private readonly TarWriter _tar;
    private readonly SortedSet<string> _missing = new(StringComparer.Ordinal);

    /// <exception cref="IOException">The file exists, or can't be made.</exception>
    public BundleFile(string path)
    {
        FileStreamOptions options = new()
        {
            Mode = FileMode.CreateNew, Access = FileAccess.Write, UnixCreateMode = UnixFileMode.UserRead | UnixFileMode.UserWrite,
        };
        _tar = new TarWriter(new GZipStream(new FileStream(path, options), CompressionLevel.Optimal));
    }

    /// <summary>How many files it has.</summary>
    public int Files { get; private set; }

    /// <summary>What could not be collected, each with the reason.</summary>
    public IReadOnlyCollection<string> Missing => _missing;

    public void Add(string name, string text)
    {
        using MemoryStream data = new(Encoding.UTF8.GetBytes(Secrets.Remove(text)));
        lock (_lock)
        {
            _tar.WriteEntry(new PaxTarEntry(TarEntryType.RegularFile, $"{Folder}/{name}") { DataStream = data });
            Files++;
        }
    }

    /// <summary>Notes what could not be collected. That is no reason to stop, because bundles are made when things are broken.</summary>
    public void Miss(string name, string why)
    {
        lock (_lock)
        {
            _missing.Add($"{name}: {why.Trim().ReplaceLineEndings(" ")}");
        }
    }

    public void Dispose() => _tar.Dispose();
}
