using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Hosting.Systemd;

namespace Cairn.Daemons;

/// <summary>What systemd is told of a daemon.</summary>
public static class SystemdNotice
{
    /// <summary>Notifies systemd when the daemon has started and when it stops, if systemd has asked for that.</summary>
    /// <remarks>
    /// The package's own AddSystemd checks the parent process, which fails if the unit hides other users' processes.
    /// </remarks>
    public static void AddSystemdNotice(this IServiceCollection services)
    {
        if (Environment.GetEnvironmentVariable("NOTIFY_SOCKET") is { Length: > 0 })
        {
            services.AddSingleton<ISystemdNotifier, SystemdNotifier>();
            services.AddSingleton<IHostLifetime, SystemdLifetime>();
        }
    }

    /// <summary>Notifies systemd ahead of time, for a daemon that has to wait for other hosts. Without systemd it does nothing.</summary>
    public static void SayStarted() => new SystemdNotifier().Notify(ServiceState.Ready);
}
