// Describes the package's type declarations in lines, so that an addition never changes an existing line.
import { fileURLToPath } from 'node:url'
import { API, ModifierFlags, SignatureKind, SymbolFlags } from 'typescript/sync'

const dist = fileURLToPath(new URL('../dist/', import.meta.url)).replaceAll('\\', '/')

/**
 * Returns a line for each exported name of the entry points, and for each member, parameter and alternative of its
 * type. A type of the package that no entry point exports can be renamed, so its lines stand where it is used.
 * @param {Record<string, object>} modules The loaded entry points, by name.
 * @returns {string[]}
 */
export function listTypes(modules) {
  const entries = Object.keys(modules)
  const api = new API()
  try {
    const files = entries.map((entry) => `${dist}${entry}/index.d.ts`)
    const { compilerOptions } = api.readConfigFile(`${dist}../tsconfig.json`).config
    const { options } = api.parseJsonConfigFileContent({ compilerOptions, files }, { configDirectory: `${dist}..` })
    const { checker } = api.createProgram(files, options).getProject()
    const lister = new TypeLister(checker)
    const exports = entries.flatMap((entry, i) =>
      checker.getExportsOfModule(checker.getSymbolOfSourceFile(files[i])).map((exported) => {
        const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported
        lister.names.set(symbol.id, exported.name)
        return { path: `${entry}: ${exported.name}`, symbol, isValue: exported.name in modules[entry] }
      }),
    )
    for (const exported of exports) lister.listExport(exported)
    return lister.lines
  } finally {
    api.close()
  }
}

const isOwn = (symbol) => symbol.declarations.some((node) => node.path.toLowerCase().startsWith(dist.toLowerCase()))
const isHidden = (node) => (node?.resolve()?.modifierFlags ?? 0) & ModifierFlags.NonPublicAccessibilityModifier
const isPublic = (member) => isOwn(member) && !member.name.includes('#') && !isHidden(member.valueDeclaration)

class TypeLister {
  /** @type {string[]} */
  lines = []
  /** @type {Map<number, string>} The exported names, by the IDs of their symbols. */
  names = new Map()
  /** @type {Set<number>} The IDs of the types that are being listed, which ends the recursion. */
  #open = new Set()

  constructor(checker) {
    this.checker = checker
  }

  /** Programs cannot construct a class that is exported only as a type, so its constructor is left out. */
  listExport({ path, symbol, isValue }) {
    this.lines.push(path)
    if (symbol.flags & SymbolFlags.Type) this.#listStructure(path, this.checker.getDeclaredTypeOfSymbol(symbol))
    if (isValue) this.#listStructure(`${path} value`, this.checker.getTypeOfSymbol(symbol))
  }

  /** Lists a type by its name if that is exported, and otherwise by its structure. */
  #listUse(path, type) {
    const name = this.names.get(type.getAliasSymbol()?.id) ?? this.names.get(type.getSymbol()?.id)
    if (name) this.lines.push(`${path}: ${name}`)
    else if (!this.#open.has(type.id)) this.#listStructure(path, type)
  }

  #listStructure(path, type) {
    const symbol = type.getSymbol()
    this.#open.add(type.id)
    if (type.isUnionType()) {
      for (const alternative of type.getTypes()) this.#listUse(path, alternative)
    } else if (type.isIntersectionType()) {
      for (const part of type.getTypes()) this.#listUse(path, part)
    } else if (type.isTypeParameter()) {
      this.#listUse(`${path} extends`, this.checker.getBaseConstraintOfType(type) ?? this.checker.getUnknownType())
    } else if (!type.isObjectType()) {
      this.lines.push(`${path}: ${this.checker.typeToString(type)}`)
    } else if (type.isTupleType() || (symbol && !isOwn(symbol) && !symbol.name.startsWith('__'))) {
      this.#listForeign(path, symbol?.name ?? 'tuple', type)
    } else {
      this.#listMembers(path, type)
    }
    this.#open.delete(type.id)
  }

  /** Lists a type of the language or of Node.js, such as Promise, with its arguments but without its members. */
  #listForeign(path, name, type) {
    this.lines.push(`${path}: ${name}`)
    if (!type.isTypeReference() || ['Buffer', 'Uint8Array'].includes(name)) return
    for (const [i, argument] of this.checker.getTypeArguments(type).entries())
      if (!argument.isTypeParameter()) this.#listUse(`${path} ${name}<${i}>`, argument)
  }

  #listMembers(path, type) {
    const required = []
    for (const member of type.getProperties().filter(isPublic)) {
      const name = member.name.replace(/^__@(\w+)@.*/, '[Symbol.$1]')
      const optional = member.flags & SymbolFlags.Optional
      this.lines.push(`${path}.${name} is ${optional ? 'optional' : 'present'}`)
      if (!optional) required.push(name)
      this.#listUse(`${path}.${name}`, this.checker.getTypeOfSymbol(member))
    }
    // Programs write options themselves, so one more required member would break them.
    if (/Options$|parameter \d+$/.test(path) && type.getProperties().length > 0)
      this.lines.push(`${path} requires only [${required.sort()}]`)
    for (const { valueType } of type.getIndexInfos()) this.#listUse(`${path}[]`, valueType)
    for (const signature of type.getCallSignatures()) this.#listSignature(`${path}()`, signature)
    for (const signature of this.checker.getSignaturesOfType(type, SignatureKind.Construct))
      if (!isHidden(signature.declaration)) this.#listSignature(`${path} new()`, signature)
  }

  #listSignature(path, signature) {
    const parameters = signature.getParameters()
    const isRequired = (parameter) => {
      const node = parameter.valueDeclaration?.resolve()
      return !node?.questionToken && !node?.dotDotDotToken
    }
    // A call with fewer arguments stays valid if a parameter becomes optional, so each valid number has a line.
    for (let count = parameters.filter(isRequired).length; count <= parameters.length; count++)
      this.lines.push(`${path} takes ${count} arguments`)
    for (const [i, parameter] of parameters.entries())
      this.#listUse(`${path} parameter ${i + 1}`, this.checker.getTypeOfSymbol(parameter))
    this.#listUse(`${path} result`, signature.getReturnType())
  }
}
