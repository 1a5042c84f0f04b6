// sealmq-web between nginx and three nodes: passkeys with Chromium's virtual authenticator, one-time codes from
// oathtool, and oidc-provider as the company's provider. The last tests run without nginx.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createPrivateKey } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import scan from 'jsqr'
import {
  checkPage,
  eventually,
  freePort,
  openPage,
  screenshot,
  startBrowser,
  startCluster,
  submitTwice,
} from './harness.js'
import { startNginx } from './nginx.js'
import { startProvider } from './provider.js'

let cluster, browser, nginx, web, url, provider, restartProvider

before(async () => {
  cluster = await startCluster()
  const [front, upstream, port] = await Promise.all([freePort(), freePort(), freePort()])
  url = `https://localhost:${front}`
  nginx = await startNginx(cluster, front, upstream)
  const client = { client_id: 'sealmq', client_secret: 's3cret+/=', redirect_uris: [`${url}/oidc/callback`] }
  restartProvider = async () => (provider = await startProvider(port, client))
  await restartProvider()

  const dir = join(cluster.home, 'web')
  await cluster.sealmq('issuer', 'new', 'web', '--people', '--out', dir, '--url', url)
  await writeFile(join(dir, 'provider.secret'), `${client.client_secret}\n`, { mode: 0o600 })
  const created = await readFile(join(dir, 'web.toml'), 'utf8')
  await writeFile(
    join(dir, 'web.toml'),
    `${created.replace(/^(listen|tls_cert|tls_key) .*/gm, '')}${nginx.settings}
    rate_limit = 1000
    [provider]
    name = "Acme"
    issuer = "http://127.0.0.1:${port}"
    client_id = "sealmq"
    client_secret_file = "provider.secret"
    require_amr = ["mfa"]
    require_acr = ["2"]`,
  )
  await startWeb()
  browser = await startBrowser([nginx.trust])
})

async function startWeb() {
  web = cluster.start(process.env.SEALMQ_WEB, ['--config', join(cluster.home, 'web', 'web.toml')])
  await web.line(/is ready at/)
}

after(() => Promise.all([browser?.close(), provider?.stop(), cluster?.stop()]))

const invite = async (name, role = 'operator') => (await cluster.sealmq('account', 'add', name, '--role', role)).trim()
const press = (page, name) => page.getByRole('button', { name }).click()
const heading = (page, name) => page.getByRole('heading', { name, level: 1 }).waitFor()
const problem = (page, text) => page.getByRole('alert').getByText(text).waitFor()
const signedIn = (page, name) => page.getByRole('banner').getByText(`person/${name}`).waitFor()

async function signOut(page) {
  await press(page, 'Sign out')
  await page.getByText('You are signed out').waitFor()
}

async function check(page, name) {
  await page.waitForLoadState()
  await checkPage(page)
  await screenshot(page, `signin-${name}`)
}

/** Opens a page that is closed when the test ends. */
async function open(t, options) {
  const page = await openPage(browser, options)
  t.after(() => page.context().close())
  return page
}

const phone = { viewport: { width: 360, height: 740 }, colorScheme: 'dark' }

/** Plugs an authenticator in, and returns a function that sends commands about it to Chromium. */
async function plugIn(page, options = {}) {
  const session = await page.context().newCDPSession(page)
  await session.send('WebAuthn.enable')
  const { authenticatorId } = await session.send('WebAuthn.addVirtualAuthenticator', {
    options: {
      protocol: 'ctap2',
      transport: 'internal',
      hasResidentKey: true,
      hasUserVerification: true,
      isUserVerified: true,
      ...options,
    },
  })
  return (command, values) => session.send(`WebAuthn.${command}`, { authenticatorId, ...values })
}

/** Replaces the only passkey of an authenticator with a copy that differs in some properties. */
async function alter(authenticator, properties) {
  const [credential] = (await authenticator('getCredentials')).credentials
  await authenticator('clearCredentials')
  await authenticator('addCredential', { credential: { ...credential, ...properties } })
}

async function enrolPasskey(page, name, role) {
  await page.goto(await invite(name, role))
  await press(page, 'Create a passkey')
  await signedIn(page, name)
}

async function usePasskey(page, name) {
  await press(page, 'Sign in with a passkey')
  await signedIn(page, name)
}

/** Returns the one-time code of a seed, some seconds from now. */
function codeOf(seed, ahead = 0) {
  const at = `@${Math.floor(Date.now() / 1000) + ahead}`
  return execFileSync('oathtool', ['--totp', '--base32', '--now', at, seed], { encoding: 'utf8' }).trim()
}

/** Returns the text of the QR code on a page. */
async function scanCode(page) {
  const { size, pixels } = await page.getByRole('img', { name: 'QR code' }).evaluate((svg) => {
    const size = 3 * svg.viewBox.baseVal.width
    const canvas = new OffscreenCanvas(size, size).getContext('2d')
    canvas.fillStyle = 'white'
    canvas.fillRect(0, 0, size, size)
    canvas.fillStyle = 'black'
    canvas.scale(3, 3)
    canvas.fill(new Path2D(svg.querySelector('path').getAttribute('d')))
    return { size, pixels: canvas.getImageData(0, 0, size, size).data.join() }
  })
  return scan(Uint8ClampedArray.from(pixels.split(',')), size, size).data
}

test('a passkey signs her in, her action has her name, and her removal ends her access', async (t) => {
  const page = await open(t)
  await plugIn(page)
  const requests = []
  page.on('request', (request) => requests.push(request.url().split('#')[0], request.headers().referer))
  const link = await invite('ann')
  for (const _ of ['a mail scanner', 'ann']) {
    await page.goto(link)
    await heading(page, 'Welcome, ann')
  }
  assert.ok(![page.url(), ...requests].join().includes(link.split('#')[1]), 'the invitation has left the fragment')
  await check(page, 'invitation')
  await press(page, 'Create a passkey')
  await signedIn(page, 'ann')
  const [cookie] = await page.context().cookies()
  assert.deepEqual([cookie.name, cookie.secure], ['__Host-sealmq-session', true])
  for (const path of ['/?iss=x', '/mailboxes?q=*a*&sort=-ready', '/nodes', '/audit', '/access/accounts']) {
    await eventually(async () => assert.equal((await page.goto(url + path)).status(), 200, path))
  }
  await signOut(page)

  await page.goto(`${url}/do/block?who=legacy`)
  await check(page, 'start')
  await page.keyboard.press('Tab')
  await page.keyboard.press('Tab')
  await page.keyboard.press('Enter')
  await signedIn(page, 'ann')
  await press(page, 'Block')
  await page.waitForURL(/access\/blocks/)
  assert.match(await cluster.sealmq('audit', 'ls', '--by', 'person/ann'), /enrol.*sign_in.*block +legacy/s)

  await cluster.sealmq('account', 'rm', 'ann', '--yes')
  await eventually(async () => {
    await page.goto(`${url}/access/blocks`)
    assert.equal(await page.getByText('legacy').count(), 0)
    return page.url().includes('/signin')
  })
  await press(page, 'Sign in with a passkey')
  await problem(page, 'This passkey was not accepted')
  await page.goto(link)
  await heading(page, 'This invitation is not valid')
  await check(page, 'used-invitation')
})

test('a passkey keeps working when its platform begins to sync it, but a copy is noticed', async (t) => {
  const page = await open(t)
  const authenticator = await plugIn(page)
  // Like Windows Hello on many computers, this authenticator has only RSA.
  await page.addInitScript(() => {
    const create = navigator.credentials?.create.bind(navigator.credentials)
    if (!create) return
    navigator.credentials.create = ({ publicKey }) => {
      const pubKeyCredParams = publicKey.pubKeyCredParams.filter(({ alg }) => alg === -257)
      return create({ publicKey: { ...publicKey, pubKeyCredParams } })
    }
  })
  await enrolPasskey(page, 'bea', 'viewer')
  const key = Buffer.from((await authenticator('getCredentials')).credentials[0].privateKey, 'base64')
  assert.equal(createPrivateKey({ key, format: 'der', type: 'pkcs8' }).asymmetricKeyType, 'rsa')
  await signOut(page)
  await usePasskey(page, 'bea')
  await signOut(page)

  await alter(authenticator, { signCount: 0 })
  await press(page, 'Sign in with a passkey')
  await problem(page, 'may have been copied')

  // With -1, the counter of every sign-in is 0.
  for (const backupState of [false, true]) {
    await alter(authenticator, { signCount: -1, backupEligibility: true, backupState })
    await usePasskey(page, 'bea')
    await page.goto(`${url}/me`)
    await page.getByText(backupState ? 'Synced' : 'On one device').waitFor()
    await signOut(page)
  }

  await authenticator('setResponseOverrideBits', { isBadUV: true })
  await press(page, 'Sign in with a passkey')
  await problem(page, /has not checked who you are|No passkey was used/)
  await authenticator('setResponseOverrideBits', { isBogusSignature: true })
  await press(page, 'Sign in with a passkey')
  await problem(page, 'This passkey was not accepted')
  await authenticator('setResponseOverrideBits', {})
  await usePasskey(page, 'bea')

  await cluster.sealmq('block', 'person/bea', '--yes')
  await eventually(async () => (await page.goto(`${url}/nodes`)).url().includes('/signin'))
  await press(page, 'Sign in with a passkey')
  await problem(page, 'Your account is blocked')
})

test('a security key needs a PIN, and works without storage', async (t) => {
  const page = await open(t, phone)
  const withoutPIN = await plugIn(page, { transport: 'usb', hasUserVerification: false, isUserVerified: false })
  await page.goto(await invite('cy'))
  await press(page, 'Create a passkey')
  await problem(page, 'No passkey was used')
  await check(page, 'phone-invitation')
  await withoutPIN('removeVirtualAuthenticator')

  const key = await plugIn(page, { transport: 'usb', hasResidentKey: false })
  await press(page, 'Create a passkey')
  await signedIn(page, 'cy')
  assert.equal((await key('getCredentials')).credentials[0].isResidentCredential, false)
  await signOut(page)
  await page.getByText('Your security key is not offered?').click()
  await page.getByLabel('Your account').fill('cy')
  await check(page, 'phone-start')
  await press(page, 'Use the security key')
  await signedIn(page, 'cy')

  await page.goto(`${url}/me`)
  await press(page, 'Add a passkey')
  await problem(page, 'This device already has a passkey')
  await check(page, 'phone-account')
})

test('a password works with the codes of oathtool, and she manages her credentials', async (t) => {
  const page = await open(t)
  await page.goto(await invite('dee'))
  await press(page, 'Set a password')
  const uri = new URL(await scanCode(page))
  const seed = await page.locator('#seed').innerText()
  assert.equal(uri.href, `otpauth://totp/SealMQ:dee@localhost?secret=${seed.replaceAll(' ', '')}&issuer=SealMQ`)
  const password = `<script>"größer" & 'or' 1=1; --`
  await check(page, 'password')
  await page.getByLabel(/^Password/).fill(password)
  await page.getByLabel('Repeat it').fill(password)
  const first = codeOf(seed)
  await page.getByLabel('Code from').fill(first)
  await press(page, 'Save the password')
  await signedIn(page, 'dee')
  await signOut(page)

  const signIn = async (typed) => {
    await page.getByLabel('Name').fill('dee')
    await page.getByLabel('Password').fill(password)
    await page.getByLabel('Code from').fill(typed)
    await press(page, 'Sign in with a password')
  }
  await signIn(first)
  await problem(page, /This code has been used|the code is wrong/) // the latter on a slow machine
  await check(page, 'wrong')
  assert.equal((await page.reload()).request().method(), 'GET', 'a reload sends the password again')
  assert.equal(await page.getByLabel('Name').inputValue(), 'dee')
  await signIn(codeOf(seed, 30))
  await signedIn(page, 'dee')

  await plugIn(page, { defaultBackupEligibility: true, defaultBackupState: true })
  await page.getByRole('link', { name: 'Your account' }).click()
  await page.getByLabel('Name of a new passkey').fill('<i>Work</i> laptop')
  await press(page, 'Add a passkey')
  await page.getByText('The credential was added').waitFor()
  assert.match(await page.getByRole('region', { name: 'Passkeys' }).innerText(), /<i>Work<\/i> laptop Synced/)
  assert.equal(await page.locator('#history li').count(), 2)
  await check(page, 'account')

  await page.goto(`${url}/signin?next=/me&again=yes`)
  await check(page, 'again')
  await usePasskey(page, 'dee')
  page.removeAllListeners('dialog')
  page.on('dialog', (dialog) => dialog.accept())
  await press(page, 'Remove the password')
  await page.getByText('The credential was removed').waitFor()
  await press(page, 'Clear the list')
  await page.getByText('The list is empty').waitFor()
  assert.deepEqual(JSON.parse(await cluster.sealmq('account', 'show', 'dee', '-o', 'json')).methods, ['passkey'])
})

test('she signs in through a provider, which then restarts with a new key', async (t) => {
  const page = await open(t)
  const logIn = async (user) => {
    await press(page, 'Continue with Acme')
    await page.getByLabel('User').fill(user)
    await press(page, 'Log in')
  }
  const link = await invite('eve')
  await page.goto(link)
  await logIn('')
  await heading(page, 'Your provider has not confirmed the sign-in')
  await web.line(new RegExp(`${await page.locator('#refusal').innerText()}.*User is not assigned`))
  await page.goto(link)
  await logIn('password-only')
  await heading(page, 'Your provider has not confirmed a second factor')
  await screenshot(page, 'signin-one-factor')
  await page.context().clearCookies()
  await page.goto(link)
  await logIn('u-1001')
  await signedIn(page, 'eve')

  // Her session at the provider signs her in without a question, but does not confirm that it is she.
  await signOut(page)
  await press(page, 'Continue with Acme')
  await signedIn(page, 'eve')
  await page.goto(`${url}/signin?next=/me&again=yes`)
  await logIn('u-1001')
  await page.getByText('which knows you as u-1001').waitFor()
  await check(page, 'provider-account')

  await provider.stop()
  await restartProvider()
  await page.context().clearCookies()
  await page.goto(url)
  await logIn('u-1002')
  await heading(page, 'You have no account here')
  await page.context().clearCookies()
  await page.goto(url)
  await logIn('u-1001')
  await signedIn(page, 'eve')
})

test('a click after a restart leads through the sign-in to its confirmation', async (t) => {
  await cluster.sealmq('id', 'new', 'depot')
  await cluster.sealmq('grant', 'add', 'depot', 'manage', 'depot')
  await cluster.sealmq('--as', 'depot', 'mailbox', 'create', 'depot')
  const [ivy, jon] = [await open(t), await open(t)]
  const logIn = async () => {
    await press(jon, 'Continue with Acme')
    await jon.getByLabel('User').fill('u-2001')
    await press(jon, 'Log in')
  }
  await plugIn(ivy)
  await enrolPasskey(ivy, 'ivy')
  await ivy.goto(`${url}/mailboxes/depot`)
  await jon.goto(await invite('jon'))
  await logIn()
  await signedIn(jon, 'jon')
  await jon.goto(`${url}/mailboxes/depot/settings`)
  await web.stop()
  await startWeb()

  await press(ivy, 'Pause receiving')
  await ivy.getByText('Nothing was changed').waitFor()
  await check(ivy, 'pending')
  await usePasskey(ivy, 'ivy')
  await heading(ivy, 'Pause receiving on depot?')
  assert.doesNotMatch(await cluster.sealmq('audit', 'ls', '--by', 'person/ivy'), /pause/)
  await press(ivy, 'Pause')
  await ivy.getByText('Receiving is paused.').first().waitFor()

  // The form of the settings is the longest, and it has to fit into a cookie and through nginx.
  await jon.locator('[name=lease]').fill('7m')
  await press(jon, 'Review changes')
  await logIn()
  await jon.getByText('lease changes from 30s to 7m').waitFor()

  await ivy.goto(`${url}/me`)
  await ivy.context().clearCookies()
  await ivy.getByLabel('Name of a new passkey').fill('Spare')
  await press(ivy, 'Add a passkey')
  await ivy.waitForURL(/signin/)
  await press(ivy, 'Sign in with a passkey')
  await heading(ivy, 'Add a passkey?')
  assert.equal(await ivy.getByLabel('Name of the passkey').inputValue(), 'Spare')
  await check(ivy, 'question')
})

test('a viewer reads the pages of a mailbox and the report, and leaves no refusal in the audit log', async (t) => {
  await cluster.sealmq('--as', 'depot', 'send', 'depot', 'later', '--delay', '1h')
  const page = await open(t)
  await plugIn(page)
  await enrolPasskey(page, 'val', 'viewer')
  for (const [path, text] of [
    ['/mailboxes', 'depot'],
    ['/mailboxes/depot', 'No. 1'],
    ['/mailboxes/depot/settings', 'backoff-max'],
    ['/report', 'Controls shown'],
  ]) {
    await page.goto(url + path)
    await page.locator('main').getByText(text).first().waitFor()
    assert.equal(await page.locator('main').locator('[action*="/do/"], [href*="/do/"], [href*="/inbox"]').count(), 0)
    await screenshot(page, `viewer${path.replaceAll('/', '-')}`)
  }
  assert.doesNotMatch(await cluster.sealmq('audit', 'ls', '--by', 'person/val'), /refused/)
})

test('sealmq login gives her terminal her access, and overwrites no context', async (t) => {
  const page = await open(t)
  await plugIn(page)
  await enrolPasskey(page, 'fay')
  await signOut(page)
  const own = { SEALMQ_CONTEXT: '' }
  const logIn = async (args, env, signIn) => {
    const login = cluster.start(process.env.SEALMQ, ['login', ...args], { ...env, SSL_CERT_FILE: nginx.certificate })
    await page.goto((await login.line(/http\S+\n/))[0])
    if (signIn) await press(page, 'Sign in with a passkey')
    await heading(page, 'Sign in your terminal')
    if (signIn) await check(page, 'login')
    await press(page, 'Show the code')
    const code = await page.locator('#code').innerText()
    if (signIn) await check(page, 'login-code')
    login.child.stdin.end(`aaaa-aaaa-aaaa\n${code.toLowerCase()}\n`)
    assert.equal(await login.ended, 0, login.stderr)
    assert.match(login.stderr, /The code is wrong/)
    return login.stdout
  }
  const run = async (...args) => {
    const program = cluster.start(process.env.SEALMQ, args, own)
    return [await program.ended, program.stdout + program.stderr]
  }

  assert.match(await logIn([url], own, true), /^signed in as person\/fay \(operator\) until \S+\n$/)
  const granted = await run('grant', 'add', 'depot', 'send', 'billing')
  assert.equal(granted[0], 0, granted[1])
  assert.doesNotMatch(granted[1], /renew/)
  assert.match((await run('audit', 'ls', '--by', 'person/fay'))[1], /grant_add/)
  assert.match(await logIn([], own), /^signed in as person\/fay/)

  const other = join(cluster.home, 'other')
  await cluster.sealmq('init', '--out', join(other, 'sealmq'), '--nodes', '1', '--port', '0')
  const context = await readFile(join(other, 'sealmq', 'context.toml'), 'utf8')
  assert.match(await logIn([url], { ...own, XDG_CONFIG_HOME: other }), /export SEALMQ_CONTEXT=.*logins/)
  assert.equal(await readFile(join(other, 'sealmq', 'context.toml'), 'utf8'), context)

  await cluster.sealmq('account', 'rm', 'fay', '--yes')
  const [exit, output] = await run('status')
  assert.equal(exit, 4, output)
})

test('SIGTERM stops it cleanly', async () => {
  assert.equal(await web.stop(), 0)
  assert.doesNotMatch(web.stderr, /"ERROR"/)
})

test('a passkey also works at http://localhost, without a proxy', async (t) => {
  const port = await freePort()
  url = `http://localhost:${port}`
  const config = join(cluster.home, 'web', 'direct.toml')
  await writeFile(config, `url = "${url}"\nrate_limit = 1000\nlisten = "127.0.0.1:${port}"`)
  await cluster.start(process.env.SEALMQ_WEB, ['--config', config]).line(/is ready at/)
  const page = await open(t)
  await plugIn(page)
  await enrolPasskey(page, 'gil')
  await signOut(page)
  await usePasskey(page, 'gil')
  assert.equal(page.url(), `${url}/`)
})

test('a password that is saved twice enrols her, also without scripts', async (t) => {
  const page = await open(t, { javaScriptEnabled: false })
  await submitTwice(page)
  await page.goto(`${url}/invite`)
  await page.getByLabel('Invitation').fill((await invite('hal')).split('#')[1])
  await press(page, 'Continue')
  await press(page, 'Set a password')
  await page.getByLabel(/^Password/).fill('twelve characters')
  await page.getByLabel('Repeat it').fill('twelve characters')
  await page.getByLabel('Code from').fill(codeOf(await page.locator('#seed').innerText(), 30))
  await press(page, 'Save the password')
  await signedIn(page, 'hal')
})

test('an action that locks her out warns first, and is reported as done', async (t) => {
  for (const [name, path, verb, result] of [
    ['kim', '/do/remove-account?who=kim', 'Remove', 'Removed the account of kim.'],
    ['lou', '/do/block?who=issuer/web', 'Block', 'Blocked issuer/web.'],
  ]) {
    const page = await open(t)
    await plugIn(page)
    await enrolPasskey(page, name)
    await page.goto(url + path)
    assert.match(await page.locator('#danger').innerText(), /locked out/)
    await screenshot(page, `lock-out-${verb}`)
    await press(page, verb)
    assert.equal(await page.locator('#result b').first().innerText(), result)
    await check(page, `locked-out-${verb}`)
  }
})
