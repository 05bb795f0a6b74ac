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
        FileStream file = new(path, options);
        _tar = new TarWriter(new GZipStream(file, CompressionLevel.Optimal));
    }

    /// <summary>The number of files in the archive.</summary>
    public int FileCount { get; private set; }

    /// <summary>The items that could not be collected, each with the reason.</summary>
    public IReadOnlyCollection<string> Missing => _missing;

    public void Add(string name, string text)
    {
        string redacted = SecretRedactor.Redact(text);
        using MemoryStream data = new(Encoding.UTF8.GetBytes(redacted));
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
        string line = string.IsNullOrWhiteSpace(reason)
            ? "it failed without a message"
            : reason.Trim().ReplaceLineEndings(" ");
        lock (_lock)
        {
            _missing.Add($"{name}: {line}");
        }
    }

    public void Dispose() => _tar.Dispose();
}
