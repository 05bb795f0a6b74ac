using System.Collections.Immutable;

namespace Cairn.Crush.Editing;

/// <summary>Adds, renames and removes the rules of the map that a <see cref="CrushEditor"/> changes.</summary>
public sealed class RuleEditor
{
    private readonly CrushDraft _draft;

    internal RuleEditor(CrushDraft draft) => _draft = draft;

    /// <summary>
    /// Adds a rule that puts each copy into another failure domain below a root. <c>osd crush rule create-replicated</c>.
    /// </summary>
    /// <returns>The rule's id: the lowest free one.</returns>
    /// <exception cref="CrushException">The name is taken, or root, type or class do not exist.</exception>
    public int CreateReplicated(string name, string root, string failureDomain, string? deviceClass = null)
    {
        int take = TakeFor(root, deviceClass);
        int type = _draft.RequireType(failureDomain);
        CrushOp choose = type == 0 ? CrushOp.ChooseFirstN : CrushOp.ChooseLeafFirstN;
        return Add(name, CrushRuleType.Replicated, [new(CrushOp.Take, take), new(choose, 0, type), new(CrushOp.Emit)]);
    }

    /// <summary>
    /// Adds a rule for erasure-coded pools, in which places keep their rank and holes stay holes. <c>osd crush rule create-erasure</c>.
    /// </summary>
    public int CreateErasure(string name, string root, string failureDomain, string? deviceClass = null)
    {
        int take = TakeFor(root, deviceClass);
        int type = _draft.RequireType(failureDomain);
        CrushOp choose = type == 0 ? CrushOp.ChooseIndep : CrushOp.ChooseLeafIndep;
        return Add(
            name,
            CrushRuleType.Erasure,
            [
                new(CrushOp.SetChooseLeafTries, 5),
                new(CrushOp.SetChooseTries, 100),
                new(CrushOp.Take, take),
                new(choose, 0, type),
                new(CrushOp.Emit),
            ]);
    }

    /// <summary>Adds a rule of given steps.</summary>
    /// <returns>Its id: the lowest free one.</returns>
    public int Add(string name, CrushRuleType type, ImmutableArray<CrushStep> steps)
    {
        RequireFreeRuleName(name);
        int id = 0;
        while (_draft.Rules.ContainsKey(id))
        {
            id++;
        }

        (int min, int max) = type == CrushRuleType.Replicated ? (1, 10) : (3, 20);
        _draft.Rules = _draft.Rules.Add(
            id, new CrushRule { Id = id, Name = name, Type = type, MinSize = min, MaxSize = max, Steps = steps });
        return id;
    }

    /// <exception cref="CrushException">There is no such rule. The caller has to check whether a pool uses it.</exception>
    public void Remove(string name)
    {
        _draft.Rules = _draft.Rules.Remove(RequireRule(name).Id);
    }

    public void Rename(string from, string to)
    {
        CrushRule rule = RequireRule(from);
        RequireFreeRuleName(to);
        _draft.Rules = _draft.Rules.SetItem(rule.Id, rule with { Name = to });
    }

    private CrushRule RequireRule(string name) => _draft.ToMap().FindRule(name)
        ?? throw new CrushException(ErrorCode.CrushRuleNotFound, $"there is no rule '{name}'");

    private void RequireFreeRuleName(string name)
    {
        if (!CrushEditor.IsValidName(name))
        {
            throw new CrushException(ErrorCode.InvalidName, $"'{name}' is not a valid rule name: use letters, digits, '-', '_' and '.'");
        }

        if (_draft.ToMap().FindRule(name) is not null)
        {
            throw new CrushException(ErrorCode.AlreadyExists, $"there is a rule '{name}' already");
        }
    }

    private int TakeFor(string root, string? deviceClass)
    {
        int id = _draft.RequireBucket(root);
        if (deviceClass is null)
        {
            return id;
        }

        int classId = _draft.FindClass(deviceClass)
            ?? throw new CrushException(ErrorCode.CrushItemNotFound, $"device class '{deviceClass}' does not exist");
        return _draft.Shadows.TryGetValue(new ShadowKey(id, classId), out int shadow)
            ? shadow
            : throw new CrushException(ErrorCode.CrushItemNotFound, $"root '{root}' has no devices of class '{deviceClass}'");
    }
}
