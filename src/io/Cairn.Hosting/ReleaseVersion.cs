using System.Reflection;
using System.Runtime.InteropServices;

namespace Cairn.Hosting;

/// <summary>The version of this build.</summary>
public static class ReleaseVersion
{
    private const int CommitDigits = 7;

    /// <summary>The version and, if known at build time, the commit, such as "0.1.0+75f2b43".</summary>
    public static string Text { get; } = AbbreviateCommitHash(ReadInformationalVersion());

    /// <summary>
    /// The version with the runtime, such as "0.1.0+75f2b43 (.NET 11.0.0)". The executables embed .NET, so updating
    /// the host does not update it.
    /// </summary>
    public static string WithRuntime => $"{Text} ({RuntimeInformation.FrameworkDescription})";

    private static string ReadInformationalVersion()
    {
        var attribute = Assembly.GetEntryAssembly()?.GetCustomAttribute<AssemblyInformationalVersionAttribute>();
        return attribute?.InformationalVersion ?? "";
    }

    private static string AbbreviateCommitHash(string version)
    {
        int plus = version.IndexOf('+', StringComparison.Ordinal);
        if (plus < 0)
        {
            return version;
        }

        int length = Math.Min(version.Length, plus + 1 + CommitDigits);
        return version[..length];
    }
}
