using System.Collections.Immutable;

namespace Cairn.Crush.Editing;

/// <summary>Adds, renames and removes the rules of a <see cref="CrushEditor"/>'s map.</summary>
public sealed class RuleEditor
{
    // These are the retry limits that Ceph writes into a new erasure rule.
    private const int ErasureChooseLeafTries = 5;
    private const int ErasureChooseTries = 100;

    private readonly MutableCrushMap _draft;

    internal RuleEditor(MutableCrushMap draft) => _draft = draft;

    /// <summary>
    /// Adds a rule that places each replica in a different failure domain below a root, like
    /// <c>osd crush rule create-replicated</c>.
    /// </summary>
    /// <returns>The rule's id, which is the lowest free one.</returns>
    /// <exception cref="CrushException">
    /// The name is already in use, or the root, type or class does not exist.
    /// </exception>
    public int CreateReplicated(string name, string root, string failureDomain, string? deviceClass = null)
    {
        int rootId = ResolveRoot(root, deviceClass);
        int type = _draft.GetTypeId(failureDomain);
        CrushOp choose = type == 0 ? CrushOp.ChooseFirstN : CrushOp.ChooseLeafFirstN;

        ImmutableArray<CrushStep> steps = [new(CrushOp.Take, rootId), new(choose, 0, type), new(CrushOp.Emit)];
        return Add(name, CrushRuleType.Replicated, steps);
    }

    /// <summary>
    /// Adds a rule for erasure-coded pools, in which devices keep their positions and holes are preserved, like
    /// <c>osd crush rule create-erasure</c>.
    /// </summary>
    public int CreateErasure(string name, string root, string failureDomain, string? deviceClass = null)
    {
        int rootId = ResolveRoot(root, deviceClass);
        int type = _draft.GetTypeId(failureDomain);
        CrushOp choose = type == 0 ? CrushOp.ChooseIndep : CrushOp.ChooseLeafIndep;

        ImmutableArray<CrushStep> steps =
        [
            new(CrushOp.SetChooseLeafTries, ErasureChooseLeafTries),
            new(CrushOp.SetChooseTries, ErasureChooseTries),
            new(CrushOp.Take, rootId),
            new(choose, 0, type),
            new(CrushOp.Emit),
        ];
        return Add(name, CrushRuleType.Erasure, steps);
    }

    /// <summary>Adds a rule with the given steps.</summary>
    /// <returns>The rule's id, which is the lowest free one.</returns>
    public int Add(string name, CrushRuleType type, ImmutableArray<CrushStep> steps)
    {
        RequireUnusedRuleName(name);

        int id = 0;
        while (_draft.Rules.ContainsKey(id))
        {
            id++;
        }

        (int minSize, int maxSize) = CrushRule.GetDefaultSizes(type);
        var rule = new CrushRule
        {
            Id = id,
            Name = name,
            Type = type,
            MinSize = minSize,
            MaxSize = maxSize,
            Steps = steps,
        };

        _draft.Rules = _draft.Rules.Add(id, rule);
        return id;
    }

    /// <exception cref="CrushException">
    /// The rule does not exist. The caller must check whether a pool uses it.
    /// </exception>
    public void Remove(string name)
    {
        CrushRule rule = RequireRule(name);
        _draft.Rules = _draft.Rules.Remove(rule.Id);
    }

    public void Rename(string from, string to)
    {
        CrushRule rule = RequireRule(from);
        RequireUnusedRuleName(to);
        _draft.Rules = _draft.Rules.SetItem(rule.Id, rule with { Name = to });
    }

    private CrushRule RequireRule(string name) =>
        _draft.ToMap().FindRule(name)
        ?? throw new CrushException(ErrorCode.CrushRuleNotFound, $"rule '{name}' does not exist");

    private void RequireUnusedRuleName(string name)
    {
        if (!CrushEditor.IsValidName(name))
        {
            throw new CrushException(
                ErrorCode.InvalidName,
                $"invalid rule name '{name}': use only letters, digits, '-', '_' and '.'"
            );
        }

        if (_draft.ToMap().FindRule(name) is not null)
        {
            throw new CrushException(ErrorCode.AlreadyExists, $"rule '{name}' already exists");
        }
    }

    /// <summary>Returns the bucket that a rule takes: the root, or its shadow bucket if a class is given.</summary>
    private int ResolveRoot(string root, string? deviceClass)
    {
        int id = _draft.GetBucketId(root);
        if (deviceClass is null)
        {
            return id;
        }

        int classId = _draft.FindClass(deviceClass)
            ?? throw new CrushException(ErrorCode.CrushItemNotFound, $"device class '{deviceClass}' does not exist");
        if (!_draft.Shadows.TryGetValue(new ShadowKey(id, classId), out int shadow))
        {
            throw new CrushException(
                ErrorCode.CrushItemNotFound,
                $"root '{root}' has no devices of class '{deviceClass}'"
            );
        }

        return shadow;
    }
}
