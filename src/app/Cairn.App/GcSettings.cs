using System.Runtime.CompilerServices;
using Cairn.Linux;

namespace Cairn.App;

/// <summary>
/// Garbage collector settings that differ from those compiled into the executable. The runtime reads them only at
/// startup, so a daemon puts them into its environment and re-executes itself. Variables that the administrator has set
/// are kept. Numbers are hexadecimal.
/// </summary>
/// <remarks>The names are case-sensitive, and the runtime silently ignores a misspelled one.</remarks>
internal static class GcSettings
{
    /// <summary>
    /// Clients wait during a collection, so an OSD promotes surviving objects in small steps. See docs/experiments/035.
    /// </summary>
    public static void ApplyForOsd(string[] args) =>
        Apply(args, ("DOTNET_GCGen0MaxBudget", "800000"), ("DOTNET_GCGen1MaxBudget", "100000"));

    /// <summary>
    /// A monitor's heap is rarely collected, so a background thread would only cost memory. With thousands of OSDs the
    /// PG statistics take 300 MiB, and by default the heap would grow to three times that.
    /// </summary>
    public static void ApplyForMonitor(string[] args) =>
        Apply(args, ("DOTNET_gcConcurrent", "0"), ("DOTNET_GCConserveMemory", "6"));

    /// <summary>
    /// Sets environment variables that configure the garbage collector, and re-executes the process so that the runtime
    /// reads them. It returns only if that is unnecessary or fails.
    /// </summary>
    private static void Apply(string[] args, params (string Name, string Value)[] settings)
    {
        // For short commands, and in the managed (non-AOT) build for development, starting the runtime twice costs more
        // than the settings gain.
        bool isShortCommand = args is ["mkfs" or "disks" or "zap" or "--help" or "-h", ..] or ["store", "fsck", ..];
        bool isManagedBuild = RuntimeFeature.IsDynamicCodeSupported;
        if (isManagedBuild || isShortCommand)
        {
            return;
        }

        // The re-executed process inherits the variables, so this check also keeps it from re-executing again.
        bool isAlreadyApplied = settings.All(static s => Environment.GetEnvironmentVariable(s.Name) is not null);
        if (isAlreadyApplied)
        {
            return;
        }

        if (TrySetMissingVariables(settings))
        {
            CurrentProcess.Reexecute();
        }

        // A successful re-execution replaces this process, so this is reached only after a failure.
        Console.Error.WriteLine(
            "warning: cannot re-execute the daemon; continuing with the default garbage collector settings"
        );
    }

    private static bool TrySetMissingVariables((string Name, string Value)[] settings)
    {
        foreach ((string name, string value) in settings)
        {
            int result = Libc.setenv(name, value, overwrite: 0);
            if (result != 0)
            {
                return false;
            }
        }

        return true;
    }
}
