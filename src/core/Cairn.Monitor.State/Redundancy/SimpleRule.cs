using Cairn.Crush;
using Cairn.Crush.Editing;

namespace Cairn.Monitor.State.Redundancy;

/// <summary>
/// A CRUSH rule that places each replica or shard in a different failure domain below one root. The rules that Cairn
/// creates have this form, and it changes the placement only of pools that use such a rule.
/// </summary>
/// <param name="Root">The ID of the root. For a rule with a device class, it is that of a shadow bucket.</param>
/// <param name="FailureDomain">The name of a CRUSH type, such as "host".</param>
internal sealed record SimpleRule(CrushRuleType Type, int Root, string FailureDomain)
{
    private const string DefaultRoot = "default";

    /// <returns>The description of a rule, or null if the rule has another form.</returns>
    public static SimpleRule? Parse(CrushMap crush, CrushRule rule)
    {
        CrushStep[] takes = [.. rule.Steps.Where(static step => step.Op == CrushOp.Take)];
        CrushStep[] chooses = [.. rule.Steps.Where(static step => step.IsChoose)];
        if (takes.Length != 1 || chooses.Length != 1)
        {
            return null;
        }

        // A count of 0 stands for the size of the pool.
        bool choosesAllReplicas = chooses[0].Arg1 == 0;
        string? failureDomain = crush.Types.GetValueOrDefault(chooses[0].Arg2);
        if (!choosesAllReplicas || failureDomain is null)
        {
            return null;
        }

        return new SimpleRule(rule.Type, takes[0].Arg1, failureDomain);
    }

    /// <summary>Returns the first rule of a map that has this form, or null.</summary>
    public CrushRule? Find(CrushMap crush) => crush.Rules.Values.FirstOrDefault(rule => Parse(crush, rule) == this);

    /// <summary>Returns a map that has a rule of this form.</summary>
    /// <exception cref="CrushException">The failure domain is not a type of the map.</exception>
    public CrushMap AddIfMissing(CrushMap crush)
    {
        if (Find(crush) is not null)
        {
            return crush;
        }

        // A shadow bucket has a name such as "default~ssd".
        string[] rootAndClass = crush.Tree.GetName(Root).Split('~');
        string? deviceClass = rootAndClass.ElementAtOrDefault(1);
        string name = ChooseName(crush, rootAndClass);

        CrushEditor editor = new(crush);
        if (Type == CrushRuleType.Erasure)
        {
            editor.Rules.CreateErasure(name, rootAndClass[0], FailureDomain, deviceClass);
        }
        else
        {
            editor.Rules.CreateReplicated(name, rootAndClass[0], FailureDomain, deviceClass);
        }

        return editor.ToMap();
    }

    /// <summary>Returns an unused name such as "replicated-osd" or "erasure-host-ssd".</summary>
    private string ChooseName(CrushMap crush, string[] rootAndClass)
    {
        string type = Type == CrushRuleType.Erasure ? "erasure" : "replicated";
        string[] words = [type, FailureDomain, .. rootAndClass.Where(static word => word != DefaultRoot)];
        string preferred = string.Join('-', words);

        string name = preferred;
        for (int suffix = 2; crush.FindRule(name) is not null; suffix++)
        {
            name = $"{preferred}-{suffix}";
        }

        return name;
    }
}
