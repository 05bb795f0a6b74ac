using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Hosting.Systemd;

namespace Cairn.Daemons;

/// <summary>Sends a daemon's status notifications to systemd.</summary>
public static class SystemdIntegration
{
    /// <summary>
    /// Notifies systemd when the daemon has started and when it is stopping, if systemd has requested notifications.
    /// </summary>
    /// <remarks>
    /// The package's own AddSystemd checks the parent process, which fails if the unit hides other users' processes.
    /// </remarks>
    public static void AddSystemdNotifications(this IServiceCollection services)
    {
        if (Environment.GetEnvironmentVariable("NOTIFY_SOCKET") is { Length: > 0 })
        {
            services.AddSingleton<ISystemdNotifier, SystemdNotifier>();
            services.AddSingleton<IHostLifetime, SystemdLifetime>();
        }
    }

    /// <summary>
    /// Signals readiness early, for a daemon that has to wait for other hosts. Without systemd, this does nothing.
    /// </summary>
    public static void NotifyReady() => new SystemdNotifier().Notify(ServiceState.Ready);
}
