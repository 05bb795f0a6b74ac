using Cairn.Linux;

namespace Cairn.Setup;

/// <summary>Runs the programs of the host.</summary>
internal static class HostTool
{
    /// <returns>The standard output.</returns>
    /// <exception cref="IOException">The program is not installed, or has failed.</exception>
    public static Task<string> RunAsync(string[] command, CancellationToken cancellationToken) =>
        Tool.RunAsync([Require(command[0]), .. command[1..]], cancellationToken);

    /// <summary>Runs a program that fails if its work is not needed, and returns whether it has succeeded.</summary>
    public static async Task<bool> TryRunAsync(string[] command, CancellationToken cancellationToken)
    {
        string program = Require(command[0]);
        try
        {
            await Tool.RunAsync([program, .. command[1..]], cancellationToken);
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    public static bool CanEncrypt => Find("cryptsetup") is not null && Find("dmsetup") is not null;

    public static string Require(string name) => Find(name) ?? throw new IOException($"{name} is not installed");

    /// <summary>Searches the PATH. .NET would look in the working directory first, which root cannot trust.</summary>
    private static string? Find(string name)
    {
        string[] searchPath = (Environment.GetEnvironmentVariable("PATH") ?? "").Split(':');
        string[] directories = [.. searchPath.Where(Path.IsPathRooted), AppContext.BaseDirectory, "/usr/sbin", "/sbin"];
        return directories.Select(directory => Path.Combine(directory, name)).FirstOrDefault(File.Exists);
    }
}
