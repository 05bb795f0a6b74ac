using System.Reflection;
using System.Runtime.InteropServices;

namespace Cairn.Hosting;

/// <summary>Which build of the programs this is.</summary>
public static class ProgramVersion
{
    private const int CommitDigits = 7;

    /// <summary>"0.1.0+75f2b43": the version, and the commit where the build knew it.</summary>
    public static string Text { get; } = Shorten(
        Assembly.GetEntryAssembly()?.GetCustomAttribute<AssemblyInformationalVersionAttribute>()?.InformationalVersion ?? "");

    /// <summary>"0.1.0+75f2b43 (.NET 10.0.16)". The programs contain their .NET, so a host's updates do not reach it.</summary>
    public static string WithRuntime => $"{Text} ({RuntimeInformation.FrameworkDescription})";

    private static string Shorten(string text)
    {
        int plus = text.IndexOf('+', StringComparison.Ordinal);
        return plus < 0 ? text : text[..Math.Min(text.Length, plus + 1 + CommitDigits)];
    }
}
