using System.Globalization;
using Cairn.Simulation.Faults;

namespace Cairn.Simulation;

/// <summary>The command line of <c>scripts/soak sim</c>.</summary>
public sealed record SoakArguments
{
    public const string Usage =
        "usage: sim [--seeds N] [--seed S] [--minutes M] [--threads T] [--failures F] [--coverage] [--checksums] "
        + "[--reports DIR]\n"
        + "       scenario overrides: [--osds N] [--faults A,B,...] [--disasters all|none] [--volumes all|none] "
        + "[--pairs all|none] [--snapshots all|none] [--leases all|none] [--buckets all|none] "
        + "[--attachments all|none] [--administrator all|none] [--volume-losses all|none] "
        + "[--backups all|none] [--erasure all|half|none] [--seconds N]";

    private static readonly IReadOnlyList<string> FaultNames = ListFaultNames();

    public ulong FirstSeed { get; init; } = 1;

    public ulong Seeds { get; init; } = ulong.MaxValue;

    public double Minutes { get; init; } = double.PositiveInfinity;

    public int Threads { get; init; } = Environment.ProcessorCount;

    /// <summary>The number of failed seeds after which to stop.</summary>
    public long FailuresMax { get; init; } = 10;

    /// <summary>Whether to print how often each state, path and fault occurred, and which never did.</summary>
    public bool WithCoverage { get; init; }

    /// <summary>
    /// Whether to print the checksum of each run's trace. A change that preserves behavior preserves every checksum.
    /// </summary>
    public bool WithChecksums { get; init; }

    public string ReportDirectory { get; init; } = "artifacts/simulation";

    public ScenarioOverrides Limits { get; init; } = ScenarioOverrides.None;

    /// <returns>Null if the command line is invalid, in which case <paramref name="error"/> says why.</returns>
    public static SoakArguments? Parse(string[] args, out string error)
    {
        var parsed = new SoakArguments();
        bool isBounded = false;
        error = Usage;

        var remaining = new Queue<string>(args);
        while (remaining.TryDequeue(out string? option))
        {
            if (option == "--coverage")
            {
                parsed = parsed with { WithCoverage = true };
                continue;
            }

            if (option == "--checksums")
            {
                parsed = parsed with { WithChecksums = true };
                continue;
            }

            if (!remaining.TryDequeue(out string? value))
            {
                error = $"{option} requires a value\n{Usage}";
                return null;
            }

            try
            {
                parsed = parsed.WithOption(option, value);
            }
            catch (FormatException e)
            {
                error = $"{option} {value}: {e.Message}\n{Usage}";
                return null;
            }

            if (option is "--seeds" or "--minutes")
            {
                isBounded = true;
            }
        }

        // Without a limit on the number of seeds or on the time, only the first seed is run.
        return isBounded ? parsed : parsed with { Seeds = 1 };
    }

    private SoakArguments WithOption(string option, string value) =>
        option switch
        {
            "--seeds" => this with { Seeds = ulong.Parse(value, CultureInfo.InvariantCulture) },
            "--seed" => this with { FirstSeed = ulong.Parse(value, CultureInfo.InvariantCulture) },
            "--minutes" => this with { Minutes = double.Parse(value, CultureInfo.InvariantCulture) },
            "--threads" => this with { Threads = int.Parse(value, CultureInfo.InvariantCulture) },
            "--failures" => this with { FailuresMax = long.Parse(value, CultureInfo.InvariantCulture) },
            "--reports" => this with { ReportDirectory = value },
            _ => this with { Limits = WithOverride(Limits, option, value) },
        };

    private static ScenarioOverrides WithOverride(ScenarioOverrides limits, string option, string value)
    {
        if (option == "--erasure" && value == "half")
        {
            return limits with { IsHalfErasure = true };
        }

        bool selectsAll = value == "all";
        return option switch
        {
            "--osds" => limits with { Osds = int.Parse(value, CultureInfo.InvariantCulture) },
            "--faults" => limits with { Faults = ParseFaults(value) },
            "--disasters" => limits with { Disaster = selectsAll },
            "--volumes" => limits with { Volumes = selectsAll },
            "--snapshots" => limits with { Snapshots = selectsAll },
            "--erasure" => limits with { Erasure = selectsAll },
            "--buckets" => limits with { Buckets = selectsAll },
            "--attachments" => limits with { Attachments = selectsAll },
            "--leases" => limits with { Leases = selectsAll },
            "--pairs" => limits with { Pairs = selectsAll },
            "--administrator" => limits with { Administrator = selectsAll },
            "--volume-losses" => limits with { VolumeLosses = selectsAll },
            "--backups" => limits with { Backups = selectsAll },
            "--seconds" => limits with { Seconds = int.Parse(value, CultureInfo.InvariantCulture) },
            _ => throw new FormatException($"unknown option {option}"),
        };
    }

    private static string[] ParseFaults(string value)
    {
        string[] names = value.Split(',');
        foreach (string name in names)
        {
            if (!FaultNames.Contains(name))
            {
                throw new FormatException($"unknown fault {name}; valid faults are {string.Join(", ", FaultNames)}");
            }
        }

        return names;
    }

    private static List<string> ListFaultNames()
    {
        List<string> names = [];
        foreach (Type type in typeof(IFault).Assembly.GetTypes())
        {
            if (type.IsClass && !type.IsAbstract && type.IsAssignableTo(typeof(IFault)))
            {
                names.Add(type.Name);
            }
        }

        return names;
    }
}
