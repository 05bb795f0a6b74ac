using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;

namespace Cairn.Setup;

/// <summary>The host on which this process runs. This class has the parts that do not depend on what starts the daemons.</summary>
public abstract class LocalHost : IProvisionedHost, IAsyncDisposable
{
    private const int MaxPgPolls = 10;

    private static readonly TimeSpan PgPollInterval = TimeSpan.FromSeconds(1);

    /// <param name="stateDirectory">The directory with the host's lock and intents.</param>
    private protected LocalHost(string configPath, string stateDirectory, SetupOptions options)
    {
        ConfigFile = configPath;
        Options = options;
        State = new StateDirectory(stateDirectory, options);
        Cluster = new ClusterSteps(() => options.Connect(configPath), options.Report);
    }

    private protected string ConfigFile { get; }

    private protected SetupOptions Options { get; }

    private protected StateDirectory State { get; }

    private protected ClusterSteps Cluster { get; }

    public Task<IDisposable> LockAsync(CancellationToken cancellationToken) => State.LockAsync(cancellationToken);

    public abstract Task<HostState> ObserveAsync(Goal goal, CancellationToken cancellationToken);

    public virtual async Task<OsdMap?> TryGetMapAsync(CancellationToken cancellationToken) =>
        await Cluster.GetMapAsync(cancellationToken);

    /// <summary>PGs peer after an OSD has been removed, so they get a few seconds to become active again.</summary>
    public async Task<List<PgStat>> GetPgsAsync(CancellationToken cancellationToken)
    {
        for (int poll = 1; ; poll++)
        {
            List<PgStat> pgs = await Cluster.Admin.Connection.GetPgStatsAsync(new PgDumpRequest(), cancellationToken);
            if (poll == MaxPgPolls || WipePlanner.FindPossibleNeed(pgs) is null)
            {
                return pgs;
            }

            await Task.Delay(PgPollInterval, Options.Time, cancellationToken);
        }
    }

    public async Task ApplyAsync(Step step, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        switch (step)
        {
            case Step.Report report:
                Options.Report(report.Message);
                break;
            case Step.SaveIntent save:
                State.SaveIntent(save.Intent);
                break;
            case Step.DeleteIntent delete:
                State.DeleteIntent(delete.Uuid);
                break;
            case Step.EraseDisk erase:
                await DiskInspector.EraseAsync(erase, cancellationToken);
                break;
            default:
                if (!TryApplyToFiles(step))
                {
                    await ApplyToDaemonsAsync(step, cancellationToken);
                }

                break;
        }
    }

    public ValueTask DisposeAsync()
    {
        GC.SuppressFinalize(this);
        return Cluster.DisposeAsync();
    }

    /// <summary>Applies a step if it only changes a file that is specific to this kind of host.</summary>
    private protected abstract bool TryApplyToFiles(Step step);

    /// <summary>Applies a step that changes a daemon of this host, or the cluster.</summary>
    private protected abstract Task ApplyToDaemonsAsync(Step step, CancellationToken cancellationToken);

    /// <summary>Observes what every kind of host has, including the disks that a goal and the intents name.</summary>
    private protected async Task<HostState> ObserveFilesAndDisksAsync(
        Goal goal,
        ImmutableArray<OsdIntent> intents,
        string keyDirectory,
        string monitorDirectory,
        CancellationToken cancellationToken
    )
    {
        ConfigText? config = StateDirectory.ReadConfig(ConfigFile);
        DiskInspector inspector = new(ConfigFile, config);
        return new HostState
        {
            ConfigPath = ConfigFile,
            KeyDirectory = keyDirectory,
            NewUuid = Guid.NewGuid(),
            Config = config,
            KeyFiles = StateDirectory.ListFiles(keyDirectory),
            Disks = await inspector.InspectNamedAsync(goal, intents, cancellationToken),
            Intents = intents,
            CanEncrypt = HostTool.CanEncrypt,
            MonitorDirectories = StateDirectory.ListMonitors(monitorDirectory),
        };
    }
}
