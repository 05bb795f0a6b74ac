using System.Formats.Tar;
using System.IO.Compression;
using System.Text;

namespace Cairn.Admin.Support;

/// <summary>
/// The archive of a support bundle. All content is added through <see cref="Add"/>, which redacts secrets and is
/// thread-safe.
/// </summary>
internal sealed class SupportBundleWriter : IDisposable
{
    private const string RootDirectory = "cairn-support";

    private readonly Lock _lock = new();
    private readonly TarWriter _tar;
    private readonly SortedSet<string> _missing = new(StringComparer.Ordinal);

    /// <exception cref="IOException">The file already exists or cannot be created.</exception>
    public SupportBundleWriter(string path)
    {
        FileStreamOptions options = new()
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            UnixCreateMode = UnixFileMode.UserRead | UnixFileMode.UserWrite,
        };
        _tar = new TarWriter(new GZipStream(new FileStream(path, options), CompressionLevel.Optimal));
    }

    /// <summary>The number of files in the archive.</summary>
    public int FileCount { get; private set; }

    /// <summary>The items that could not be collected, each with the reason.</summary>
    public IReadOnlyCollection<string> Missing => _missing;

    public void Add(string name, string text)
    {
        using MemoryStream data = new(Encoding.UTF8.GetBytes(SecretRedactor.Redact(text)));
        lock (_lock)
        {
            _tar.WriteEntry(new PaxTarEntry(TarEntryType.RegularFile, $"{RootDirectory}/{name}") { DataStream = data });
            FileCount++;
        }
    }

    /// <summary>
    /// Records an item that could not be collected. This is not an error, because bundles are created when things are
    /// broken.
    /// </summary>
    public void RecordMissing(string name, string reason)
    {
        lock (_lock)
        {
            _missing.Add(
                $"{name}: {(string.IsNullOrWhiteSpace(reason) ? "it failed without a message" : reason.Trim().ReplaceLineEndings(" "))}"
            );
        }
    }

    public void Dispose() => _tar.Dispose();
}
