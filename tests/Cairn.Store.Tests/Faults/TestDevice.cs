using System.Diagnostics;

namespace Cairn.Store.Tests.Faults;

/// <summary>
/// A data directory and a file that serves as a device, optionally through a loop device if one is available.
/// </summary>
internal sealed class TestDevice : IDisposable
{
    private readonly string _root = System.IO.Directory.CreateTempSubdirectory("cairn-device-").FullName;
    private readonly string? _loop;

    public TestDevice(long bytes, bool loop = false)
    {
        string file = Path.Combine(_root, "disk");
        using (FileStream stream = File.Create(file))
        {
            stream.SetLength(bytes);
        }

        _loop = loop ? Attach(file) : null;
        Device = _loop ?? file;
    }

    public string Device { get; }

    public string Directory => Path.Combine(_root, "osd");

    public StoreOptions Options => TemporaryStore.Small with { BlockDevice = Device };

    public void Dispose()
    {
        if (_loop is not null)
        {
            RunLosetup("-d", _loop);
        }

        System.IO.Directory.Delete(_root, recursive: true);
    }

    private static string? Attach(string file)
    {
        string? device = RunLosetup("-f", "--show", file);
        if (string.IsNullOrEmpty(device))
        {
            return null;
        }

        try
        {
            using FileStream opened = new(device, FileMode.Open, FileAccess.ReadWrite);
            return device;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            RunLosetup("-d", device);
            return null;
        }
    }

    /// <returns>The output, or null if losetup is missing or fails.</returns>
    private static string? RunLosetup(params string[] arguments)
    {
        try
        {
            using var process = Process.Start(
                new ProcessStartInfo("losetup", arguments)
                {
                    RedirectStandardOutput = true,
                    RedirectStandardError = true,
                }
            )!;
            string output = process.StandardOutput.ReadToEnd();
            process.WaitForExit();
            return process.ExitCode == 0 ? output.Trim() : null;
        }
        catch (System.ComponentModel.Win32Exception)
        {
            return null;
        }
    }
}
