using System.Security.Cryptography;
using Cairn.Security;

namespace Cairn.Nbd.Commands;

/// <summary>
/// A TLS directory for an unprivileged server, which has only that server's key. Root keeps it up to date, and never
/// reads from it, so the server cannot change what the host trusts.
/// </summary>
/// <remarks>
/// Only root can enter the parent directory. The server opens the copy before it drops its privileges, and then reaches
/// it through that descriptor, so not even other processes of its user can read the key.
/// </remarks>
internal sealed class KeyCopy : IDisposable
{
    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;
    private const UnixFileMode OpenToOthers =
        OwnerOnly | UnixFileMode.OtherRead | UnixFileMode.OtherWrite | UnixFileMode.OtherExecute;

    private readonly string _tlsDirectory;
    private readonly string _parent;
    private readonly string[] _names;
    private readonly Dictionary<string, CopiedFile> _copied = [];

    /// <summary>Creates an empty copy in a new subdirectory of the location.</summary>
    /// <param name="client">The client's name, such as "client.host1".</param>
    public KeyCopy(string tlsDirectory, string client, string location)
    {
        _tlsDirectory = tlsDirectory;
        _names = [TrustedCas.FileName, $"{client}.key", $"{client}.crt"];
        _parent = Path.Combine(location, $"cairn-nbd-key.{RandomNumberGenerator.GetHexString(16, lowercase: true)}");
        CopyDirectory = Path.Combine(_parent, "tls");

        Directory.CreateDirectory(_parent, OwnerOnly);
        Directory.CreateDirectory(CopyDirectory);
        File.SetUnixFileMode(CopyDirectory, OpenToOthers);
    }

    public string CopyDirectory { get; }

    /// <summary>Whether the server has renewed its certificate or learned of a CA, which the host must then do too.</summary>
    public bool IsChangedByServer => _copied.Any(file => GetWriteTime(file.Key) != file.Value.WriteTime);

    /// <summary>Copies the files that have changed in the host's directory.</summary>
    /// <exception cref="IOException">A file cannot be read or written.</exception>
    public void Update()
    {
        foreach (string name in _names)
        {
            string text = File.ReadAllText(Path.Combine(_tlsDirectory, name));
            if (text != _copied.GetValueOrDefault(name)?.Text)
            {
                PemFile.Replace(Path.Combine(CopyDirectory, name), text, isSecret: false);
                _copied[name] = new CopiedFile(text, GetWriteTime(name));
            }
        }
    }

    /// <summary>Clears <see cref="IsChangedByServer"/>. The next update replaces all files.</summary>
    public void Reset() => _copied.Clear();

    public void Dispose()
    {
        // A recursive deletion could follow a symbolic link that the server has just created.
        foreach (string file in Directory.GetFiles(CopyDirectory))
        {
            File.Delete(file);
        }

        Directory.Delete(CopyDirectory);
        Directory.Delete(_parent);
    }

    private DateTime GetWriteTime(string name) => File.GetLastWriteTimeUtc(Path.Combine(CopyDirectory, name));

    private sealed record CopiedFile(string Text, DateTime WriteTime);
}
