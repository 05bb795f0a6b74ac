using System.Globalization;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using CrushBucket = Cairn.Crush.CrushBucket;
using CrushException = Cairn.Crush.CrushException;
using CrushLocation = Cairn.Crush.CrushLocation;
using CrushTree = Cairn.Crush.CrushTree;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Handles the commands that edit the CRUSH hierarchy. An invalid edit throws a <see cref="Crush.CrushException"/>,
/// which the caller converts into the command result.
/// </summary>
internal static class CrushHandler
{
    private const double MaxWeight = Crush.Text.CrushText.MaxDeviceWeight;

    public static ChangeResult Add(Draft draft, CrushAdd command)
    {
        ChangeResult? refusal = ValidateDevice(draft, command.Osd, command.Weight, command.Location.Count);
        if (refusal is not null)
        {
            return refusal;
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.SetDevice(command.Osd, FixedPoint.From(command.Weight), ReadLocation(command.Location));
        if (command.DeviceClass.Length > 0)
        {
            editor.Classes.Set(command.Osd, command.DeviceClass);
        }

        return CrushEditApplier.Apply(draft, editor, command.Force, $"added osd.{command.Osd} to the CRUSH map");
    }

    public static ChangeResult CreateOrMove(Draft draft, CrushCreateOrMove command)
    {
        ChangeResult? refusal = ValidateDevice(draft, command.Osd, command.Weight, command.Location.Count);
        if (refusal is not null)
        {
            return refusal;
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.CreateOrMoveDevice(command.Osd, FixedPoint.From(command.Weight), ReadLocation(command.Location));
        return CrushEditApplier.Apply(draft, editor, command.Force, $"set the CRUSH location of osd.{command.Osd}");
    }

    public static ChangeResult Move(Draft draft, CrushMove command)
    {
        ChangeResult? refusal = CheckItemExists(draft, command.Item);
        if (refusal is not null)
        {
            return refusal;
        }

        CrushEditor editor = new(draft.Map.Crush);
        CrushLocation[] location = ReadLocation(command.Location);
        editor.Move(command.Item, location);
        VerifyItemLocation(editor.ToMap().Tree, command.Item, location);
        return CrushEditApplier.Apply(draft, editor, command.Force, $"moved {command.Item} in the CRUSH map");
    }

    public static ChangeResult Link(Draft draft, CrushLink command)
    {
        ChangeResult? refusal = CheckItemExists(draft, command.Item);
        if (refusal is not null)
        {
            return refusal;
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.Link(command.Item, ReadLocation(command.Location));
        return CrushEditApplier.Apply(draft, editor, command.Force, $"linked {command.Item} in the CRUSH map");
    }

    /// <summary>
    /// Removes an item from the CRUSH map or, if the command names an ancestor, only from that bucket.
    /// </summary>
    public static ChangeResult Remove(Draft draft, CrushRemove command)
    {
        ChangeResult? refusal = CheckItemExists(draft, command.Item);
        if (refusal is not null)
        {
            return refusal;
        }

        CrushEditor editor = new(draft.Map.Crush);
        if (command.Ancestor.Length > 0)
        {
            editor.UnlinkFromParent(command.Item, command.Ancestor);
        }
        else
        {
            editor.Remove(command.Item);
        }

        string source = command.Ancestor.Length > 0 ? command.Ancestor : "the CRUSH map";
        return CrushEditApplier.Apply(draft, editor, command.Force, $"removed {command.Item} from {source}");
    }

    /// <summary>Sets the CRUSH weight of one device.</summary>
    public static ChangeResult Reweight(Draft draft, CrushReweight command)
    {
        if (!IsValidWeight(command.Weight))
        {
            return CreateWeightError();
        }

        ChangeResult? refusal = CheckItemExists(draft, command.Item);
        if (refusal is not null)
        {
            return refusal;
        }

        // Buckets have negative IDs.
        bool isBucket = draft.Map.Crush.Tree.FindItem(command.Item) < 0;
        if (isBucket)
        {
            return ChangeResult.Refused(
                ErrorCode.InvalidArgument,
                $"cannot reweight '{command.Item}': it is a bucket, so its weight is the sum of its items' weights; "
                    + $"use 'cairn osd crush reweight-subtree {command.Item}' to reweight all of its OSDs"
            );
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.Reweight(command.Item, FixedPoint.From(command.Weight));

        string message = $"reweighted {command.Item} to {FormatWeight(command.Weight)}";
        return CrushEditApplier.Apply(draft, editor, command.Force, message);
    }

    public static ChangeResult ReweightSubtree(Draft draft, CrushReweightSubtree command)
    {
        if (!IsValidWeight(command.Weight))
        {
            return CreateWeightError();
        }

        ChangeResult? refusal = CheckItemExists(draft, command.Bucket);
        if (refusal is not null)
        {
            return refusal;
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.ReweightSubtree(command.Bucket, FixedPoint.From(command.Weight));

        string message = $"reweighted the OSDs under {command.Bucket} to {FormatWeight(command.Weight)}";
        return CrushEditApplier.Apply(draft, editor, command.Force, message);
    }

    public static ChangeResult ReweightAll(Draft draft, CrushReweightAll command)
    {
        CrushEditor editor = new(draft.Map.Crush);
        editor.ReweightAll();
        return CrushEditApplier.Apply(draft, editor, command.Force, "recalculated the weights of all buckets");
    }

    public static ChangeResult AddBucket(Draft draft, CrushAddBucket command)
    {
        if (draft.Map.Crush.Tree.FindItem(command.Name) is not null)
        {
            return ChangeResult.Exists($"'{command.Name}' already exists in the CRUSH map");
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.AddBucket(command.Name, command.Type);
        if (command.Location.Count > 0)
        {
            editor.Move(command.Name, ReadLocation(command.Location));
        }

        return CrushEditApplier.Apply(draft, editor, force: false, $"added bucket '{command.Name}'");
    }

    /// <summary>Renames a bucket. It is not an error if it has been renamed already.</summary>
    public static ChangeResult RenameBucket(Draft draft, CrushRenameBucket command)
    {
        CrushTree tree = draft.Map.Crush.Tree;
        CrushBucket? bucket = tree.FindBucket(command.Bucket);
        if (bucket is null)
        {
            // If the new name exists, the command was resent after a lost reply or repeated by a script, and nothing is
            // left to do.
            if (tree.FindBucket(command.NewName) is not null)
            {
                return ChangeResult.Ok($"the bucket has already been renamed to '{command.NewName}'");
            }

            return ChangeResult.NotFound(ErrorCode.CrushItemNotFound, $"bucket '{command.Bucket}' does not exist");
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.Rename(command.Bucket, command.NewName);

        string message = $"renamed bucket '{command.Bucket}' to '{command.NewName}'";
        return CrushEditApplier.Apply(draft, editor, force: false, message);
    }

    public static ChangeResult SwapBuckets(Draft draft, CrushSwapBuckets command)
    {
        ChangeResult? refusal = CheckItemExists(draft, command.Source) ?? CheckItemExists(draft, command.Target);
        if (refusal is not null)
        {
            return refusal;
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.SwapBuckets(command.Source, command.Target);

        string message = $"swapped buckets '{command.Source}' and '{command.Target}'";
        return CrushEditApplier.Apply(draft, editor, command.Force, message);
    }

    /// <summary>
    /// Throws unless a moved item is under every bucket of the requested location. As in Ceph, the lowest existing
    /// bucket in the location determines where the item goes. If that bucket is not where the command specifies, the
    /// item and its data would end up in the wrong location.
    /// </summary>
    private static void VerifyItemLocation(CrushTree tree, string item, CrushLocation[] location)
    {
        int itemId = tree.FindItem(item)!.Value;
        foreach (CrushLocation level in location)
        {
            int? bucketId = tree.FindItem(level.Name);
            if (bucketId is null || !tree.IsInSubtree(bucketId.Value, itemId))
            {
                throw new CrushException(
                    ErrorCode.CrushLocationInvalid,
                    $"cannot move {item} to {level}: "
                        + "a bucket in the specified location already exists under a different parent; "
                        + "move that bucket first"
                );
            }
        }
    }

    private static ChangeResult? ValidateDevice(Draft draft, int osd, double weight, int locationLevels)
    {
        if (draft.Map.GetOsd(new OsdId(osd)) is null)
        {
            return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{osd} does not exist");
        }

        if (!IsValidWeight(weight))
        {
            return CreateWeightError();
        }

        if (locationLevels == 0)
        {
            return ChangeResult.Invalid(
                ErrorCode.CrushLocationInvalid,
                "specify a CRUSH location, such as root=default host=a"
            );
        }

        return null;
    }

    private static ChangeResult? CheckItemExists(Draft draft, string item) =>
        draft.Map.Crush.Tree.FindItem(item) is null
            ? ChangeResult.NotFound(ErrorCode.CrushItemNotFound, $"'{item}' is not in the CRUSH map")
            : null;

    public static bool IsValidWeight(double weight) => weight is >= 0 and <= MaxWeight;

    /// <summary>Formats a weight as an administrator would type it.</summary>
    public static string FormatWeight(double weight) => weight.ToString("0.#####", CultureInfo.InvariantCulture);

    public static ChangeResult CreateWeightError() =>
        ChangeResult.Invalid($"CRUSH weight must be between 0 and {MaxWeight}");

    private static CrushLocation[] ReadLocation(IEnumerable<Maps.Commands.CrushLocation> location) =>
        [.. location.Select(l => new CrushLocation(l.Type, l.Name))];
}
